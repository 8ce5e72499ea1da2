// Package service connects the command run with the other commands of its host. They learn what is running for a
// Data.fs and with which settings, they pause the service, and a job of the service reports to it.
//
// Two locks beside Data.fs carry that. Each means nothing without its flock, so a process that dies blocks nobody:
//
//	Data.fs.zodbrepl-service  held by run, watch or backup --live; its content is a Record
//	Data.fs.zodbrepl-pause    held by a command for which the service must wait
//
// A command that needs the database for itself:
//
//	resume, err := service.Pause(ctx, data, "rejoin")
//	if err != nil {
//		return err
//	}
//	defer resume()
package service
