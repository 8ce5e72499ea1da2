// Package app turns a command line into the runs of a command. It has what all commands share: flags, help, settings,
// hooks, notifications, and the completion of suggested commands.
//
// The program passes its commands to [Register] once. [NewRequest] then parses a command line and makes a [Job] for
// each selected database, and [Each] calls the function of the command for every job:
//
//	r, err := app.NewRequest(ctx, args, stdout, stderr)
//	if err == nil && r.Command != nil {
//		err = r.Command.Run(ctx, r)
//	}
//	return r.Fail(ctx, err)
//
// An option comes from the command line, or else from the environment, the configuration or its default, in this
// order. A job runs between its hooks, and its failure stops no other job. An error is printed once, with what was
// left unchanged, and with a next step that an [Advisor] has completed for the database.
//
// Tests that need the real commands are in package main. They use [AllCommands], [Parse] and the look-ups of flags and
// settings to check every command and every printed next step, and they change the variables that hold time limits.
package app
