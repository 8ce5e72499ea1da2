// Package setup is the command init. It reads a zeo.conf or a zope.conf, creates the repositories, writes the
// configuration, runs the preflight as the owner of each Data.fs, and prints the next steps. With --start, --encrypt,
// --standby or --restore it takes those steps itself: see setup.runGuided.
//
// It plans before it writes, and writes the configuration last. Each directory and the configuration appear complete
// or not at all, and the next run continues after a crash. An existing configuration keeps its settings.
package setup
