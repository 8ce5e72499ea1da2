// Package cluster holds tests of a real Pacemaker cluster of three machines, which is set up as docs/pacemaker.md
// describes. A client commits all the time while machines, lines, processes and file systems fail.
package cluster
