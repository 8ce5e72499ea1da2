// Package plain handles text that others wrote: it makes such text safe to print, and decodes the files that people
// edit.
//
// A path, a host name or the message of a server may hold the commands of a terminal, marks that turn the direction of
// writing, or bytes that are no text. [Line] and [Lines] escape those.
//
// [ReadFile] reads text as editors save it. Files that people write go through it; stored files never do.
package plain
