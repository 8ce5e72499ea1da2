// Package render prints the results of status, list, inspect, export and promote, and the parts that the answers of
// ls, show, dump and du share.
//
// It knows no options and changes no file. Only [Inspection] reads: it prints the transactions of a Data.fs one by
// one, so its memory does not depend on their number.
package render
