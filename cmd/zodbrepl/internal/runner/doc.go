// Package runner is the loop of the command run. It has no logic of backup or replay: its jobs are the commands
// backup --live, watch, verify and drill, each in a child process.
//
// It promises:
//
//   - The role is read from the node's state, and never guessed or changed. While it cannot be read, no job begins.
//   - The loop ends only with its context. A job that fails is reported, and started again.
//   - A configuration that is not valid changes nothing: the jobs go on with the last valid one.
//   - It stores nothing. After a crash the next run decides from the state and from the records of the jobs.
//
// The command gives it a function that reads the configuration:
//
//	err := runner.Run(ctx, runner.Options{Load: load, Log: log})
package runner
