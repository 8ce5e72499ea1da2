package app

import (
	"log/slog"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/lowimpact"
)

func NiceFlag(to *string) cli.Flag {
	return TextFlag(to, "nice", string(lowimpact.Low), "the priority of this run: `HOW` is low (nice 10, lowest "+
		"usual I/O priority), idle (only when nothing else needs the processor or the disk) or none (unchanged)")
}

// ApplyNice lowers the priority of this process for good. Tests replace it.
var ApplyNice = lowimpact.SetPriority

// LowerPriority applies the value of NiceFlag.
func LowerPriority(command, how string, log *slog.Logger) error {
	level, err := lowimpact.ParsePriority(how)
	if err != nil {
		return fault.New(fault.Usage, "%s: --nice", command).Because(err)
	}
	if err := ApplyNice(level); err != nil {
		log.Info("the priority could not be lowered", "err", err)
	}
	return nil
}
