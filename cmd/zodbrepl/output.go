package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"reflect"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/nice"
	"zodbrepl/internal/plain"
)

// dataFlag names the Data.fs that a command works on.
func dataFlag(usage string) cli.Flag {
	return needed{&cli.StringFlag{Name: "data", Aliases: []string{"f"}, Usage: usage}}
}

var (
	repositoryFlag = needed{&cli.StringFlag{Name: "repository", Aliases: []string{"r"},
		Usage: "the `REPOSITORY`: a directory, or sftp://user@host/path"}}
	dirFlag = needed{&cli.StringFlag{Name: "repository", Aliases: []string{"r"},
		Usage: "the `DIR` of the repository; it must exist"}}
	dryRunFlag = &cli.BoolFlag{Name: "dry-run", Usage: "show the plan and change nothing"}
	jsonFlag   = &cli.BoolFlag{Name: "json", Usage: "print the result as JSON; docs/schema describes it"}
	levelFlag  = &cli.IntFlag{Name: "level", Usage: "the `LEVEL` of compression: gzip 1 (fastest) to 9 (smallest), " +
		"zstd 1 to 4"}
	jobsFlag = &cli.IntFlag{Name: "jobs", Aliases: []string{"j"},
		Usage: "work on at most `N` pieces at the same time, each in a few MiB of memory; by default one for each " +
			"core",
		Action: func(_ *cli.Context, n int) error {
			if n < 1 {
				return fault.New(fault.Usage, "--jobs %d: give 1 or more", n).Remedy("leave it out to use all cores")
			}
			return nil
		}}
	niceFlag = &cli.StringFlag{Name: "nice",
		Usage: "the priority of this run: `HOW` is low (nice 10, lowest usual I/O priority), idle (it runs " +
			"only when nothing else needs the processor or the disk) or none (it is not lowered)",
		Value: string(nice.Low)}
	verboseFlag = &cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "report each step, also on success"}
)

// applyNice lowers the priority of this process for good. Tests replace it.
var applyNice = nice.Apply

// lowerPriority applies niceFlag.
func lowerPriority(c *cli.Context) error {
	level, err := nice.Parse(c.String("nice"))
	if err != nil {
		return fault.New(fault.Usage, "%s: --nice", c.Command.Name).Because(err)
	}
	if err := applyNice(level); err != nil {
		logger(c).Info("the priority could not be lowered", "err", err)
	}
	return nil
}

// isTerminal reports whether w is a terminal, which a person reads.
func isTerminal(w io.Writer) bool {
	if h, ok := w.(*headed); ok {
		w = h.Writer
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// report prints a result as JSON with --json, else through text.
func report(c *cli.Context, result any, text func(w io.Writer)) error {
	c.App.Metadata["result"] = result // for the hooks
	if c.Bool("json") {
		enc := json.NewEncoder(c.App.Writer)
		enc.SetIndent("", "  ")
		return enc.Encode(withLists(result))
	}
	text(resultWriter(c))
	return nil
}

// resultWriter returns the writer of a result. Foreign text in it does not command the terminal; JSON is exact.
func resultWriter(c *cli.Context) io.Writer {
	if c.Bool("json") {
		return c.App.Writer
	}
	return &plain.Writer{W: c.App.Writer}
}

// withLists returns v with an empty list in place of each nil slice, so that no list in JSON is null.
func withLists(v any) any {
	to := reflect.New(reflect.TypeOf(v)).Elem()
	to.Set(reflect.ValueOf(v))
	fillLists(to)
	return to.Interface()
}

func fillLists(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			fillLists(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fillLists(v.Field(i))
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		for i := range v.Len() {
			fillLists(v.Index(i))
		}
	}
}

// quietly is report for commands that cron runs: see isShown.
func quietly(c *cli.Context, result any, text func(w io.Writer)) error {
	if !isShown(c) {
		c.App.Metadata["result"] = result
		return nil
	}
	return report(c, result, text)
}

// isShown reports whether a command that cron runs prints its result: as JSON, to a terminal, or when verbose.
func isShown(c *cli.Context) bool {
	return c.Bool("json") || c.Bool("verbose") || isTerminal(c.App.Writer)
}

// bytesText returns a size with a unit, to be read by people.
func bytesText(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30))
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fault.Time(t)
}

// tidTimeText is the time of a transaction; there is none for tid 0.
func tidTimeText(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return timeText(tid.Time())
}
