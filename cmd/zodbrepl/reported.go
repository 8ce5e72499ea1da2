package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental"
	"zodbrepl/internal/durable"
	"zodbrepl/transport"
)

// reported records which troubles of a database were reported and may still last, so that nobody gets the same report
// every minute. A key names the way of the report, the command and the trouble; the value is its time.
//
// The record is a small file beside Data.fs. A command without a Data.fs, or that may not write beside it, keeps it in
// the hints of its repository. A record that cannot be read or written counts as empty: then a trouble is reported
// again.
type reported map[string]time.Time

const (
	reportedExt = ".zodbrepl-reported"
	maxReported = 1000 // troubles in a record
)

// reportedLimit is the timeout for a file system that may hang. Tests change it.
var reportedLimit = 5 * time.Second

// readReported returns the record for the database of a command.
func readReported(c *cli.Context) (r reported) {
	_ = onReported(c, func(path string, _ func([]byte) error) error {
		b, err := durable.ReadFile(path, 1<<20)
		if err == nil && json.Unmarshal(b, &r) != nil {
			r = nil
		}
		return err
	})
	return r
}

// changeReported replaces the record if change alters it.
func changeReported(c *cli.Context, change func(reported)) error {
	r := readReported(c)
	was := maps.Clone(r)
	if r == nil {
		r = reported{}
	}
	if change(r); maps.Equal(r, was) {
		return nil
	}
	return onReported(c, func(_ string, write func([]byte) error) error {
		b, err := json.MarshalIndent(r, "", "  ")
		if err != nil {
			return err
		}
		return write(append(b, '\n'))
	})
}

// onReported calls do with the path of the record, and the function that replaces it. A signal does not prevent it.
func onReported(c *cli.Context, do func(path string, write func([]byte) error) error) error {
	ctx, data, dir := context.WithoutCancel(c.Context), c.String("data"), transport.LocalDir(c.String("repository"))
	return incremental.Await(ctx, incremental.Dir(filepath.Dir(data)), reportedLimit, func() error {
		if data != "" && unix.Access(filepath.Dir(data), unix.W_OK) == nil {
			path := data + reportedExt
			return do(path, func(b []byte) error { return durable.WriteFile(path, data, b) })
		}
		repo, name := incremental.Dir(dir), "hints/reported"
		if _, err := os.Stat(repo.Path(path.Dir(name))); dir == "" || err != nil { // it may be no repository at all
			return errors.New("there is no repository with hints/")
		}
		return do(repo.Path(name), func(b []byte) error { return incremental.WriteFile(ctx, repo, name, b) })
	})
}

// countFailure lets the metrics count a run that has failed, unless a signal has ended it. A verify that finds a fault
// changes nothing, except with --max-time, when it has to remember its turn.
func countFailure(c *cli.Context, err error) {
	of, dir := incremental.Operation(c.Command.Name), incremental.Dir(transport.LocalDir(c.String("repository")))
	isRun := slices.Contains(incremental.Remembered, of) && dir != "" && !c.Bool("dry-run")
	isReading := of == incremental.Verifications && !c.IsSet("max-time")
	if err == nil || !isRun || isReading || c.Context.Err() != nil {
		return
	}
	_ = incremental.Await(c.Context, dir, reportedLimit, func() error {
		of.HasFailed(c.Context, dir, err)
		return nil
	})
}

// trouble returns the key of a trouble. A kind is "error" or "warning".
func trouble(way, command, kind, text string) string {
	return fmt.Sprintf("%s %s %s %.8x", way, command, kind, sha256.Sum256([]byte(gist(text))))
}

// unsentRole returns the key of a new role of which nobody could be notified.
func unsentRole(way, command, role string) string { return way + " unsent " + command + " " + role }

// unsent returns these roles, as the news that they were, by their keys.
func (r reported) unsent(way string) map[string]news {
	all := map[string]news{}
	for key := range r {
		if text, ok := strings.CutPrefix(key, way+" unsent "); ok {
			command, role, _ := strings.Cut(text, " ")
			all[key] = news{operation: command, role: role}
		}
	}
	return all
}

// add records a trouble, unless there are too many.
func (r reported) add(key string, at time.Time) {
	if len(r) < maxReported {
		r[key] = at
	}
}

// has reports whether the record has a key that begins so.
func (r reported) has(beginning string) bool {
	for key := range r {
		if strings.HasPrefix(key, beginning) {
			return true
		}
	}
	return false
}

// gist returns a message without its parts that differ from run to run while the trouble is the same: times, numbers,
// tids, names of increments and entries, and the port of a connection. The name or the address of a host stays.
func gist(text string) string {
	return varying().ReplaceAllStringFunc(text, func(part string) string {
		if address().MatchString(part) {
			return part
		}
		return "#"
	})
}

var (
	address = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\D{0,2}\d+\.\d+\.\d+\.\d+$`) })
	varying = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|[\s=("']|":)(\d+\.\d+\.\d+\.\d+\b|\d[\w.:%µ-]*)|` +
			`:\d+->|\d{4}(-\d\d){5}|\d{5}-\d{10}|\b[0-9a-f]{16,}\b`)
	})
)
