// Package inquiry decides what ls, find, show, du, dump and export read: the live Data.fs, a file that the command
// line names, or the copy of the backups that has the moment. It then puts the command's question to that source.
//
//	err := inquiry.Ask(ctx, common, progress, inquiry.Options{Request: request}, func(r browse.Request) (err error) {
//		object, err = browse.Show(ctx, r)
//		return err
//	})
//
// Package copysearch chooses among the copies. If none has the moment, the live Data.fs is asked alone. A tid that the
// source is known not to have is an error, and never stands for the state before it.
package inquiry
