package main

import (
	"log/slog"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/nice"
)

func niceFlag(to *string) cli.Flag {
	return textFlag(to, "nice", string(nice.Low), "the priority of this run: `HOW` is low (nice 10, lowest usual "+
		"I/O priority), idle (only when nothing else needs the processor or the disk) or none (unchanged)")
}

// applyNice lowers the priority of this process for good. Tests replace it.
var applyNice = nice.Apply

// lowerPriority applies the value of niceFlag.
func lowerPriority(command, how string, log *slog.Logger) error {
	level, err := nice.Parse(how)
	if err != nil {
		return fault.New(fault.Usage, "%s: --nice", command).Because(err)
	}
	if err := applyNice(level); err != nil {
		log.Info("the priority could not be lowered", "err", err)
	}
	return nil
}
