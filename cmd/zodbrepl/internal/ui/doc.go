// Package ui writes to the standard output and the standard error of a command: results as text or JSON, the log,
// tables, progress bars and questions. A command gets one [Console] for each database:
//
//	return out.Report(result, func(w io.Writer) { plain.Fprintf(w, "wrote %s\n", result.File) })
//
// A result has one wording, wherever it goes. Only a terminal gets bars, colours and shortened tables; a file or a
// pipe gets every column and exact times. Control characters in a text result are escaped, so foreign text cannot
// command the terminal. JSON is exact.
package ui
