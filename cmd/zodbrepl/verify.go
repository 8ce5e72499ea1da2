package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
	"zodbrepl/transport"
)

func verifyCommand() *command {
	return &command{
		name:  "verify",
		usage: "verify every increment of a repository",
		text: `Decompresses every increment of every chain and checks hashes, positions,
transactions and structure, and that no increment is missing. Then it reads
every blob that the repository lists. It changes no backup, and works on any
copy of a repository. It records damage as a finding in the repository: check
is CRITICAL until a later verify that reads as much finds none.

With --max-time 30m, nightly runs verify a large repository part by part.
Each run starts with the data that was verified longest ago. The repository
must be a local directory; the progress is recorded in its hints/.`,
		example: "zodbrepl verify -r /var/backups/zodb",
		codes:   []int{4, 5, 6},
		usual:   "repository quick max-time verbose storage",
		options: func() options { return &verifyOptions{} },
		run:     each(runVerify),
	}
}

type verifyOptions struct {
	common
	quick   bool
	maxTime time.Duration
}

func (o *verifyOptions) flags() []cli.Flag {
	return o.withPlace(
		o.repositoryFlag(),
		boolFlag(&o.quick, "quick",
			"check only stored sizes and SHA-256, and the sizes of blobs; decompress only increments without a hash"),
		textFlag(&o.blobs, "blobs", "", "also check that the blob directory `DIR` has the blobs of the newest chain, "+
			"and read them; with --quick, compare their sizes"),
		timeFlag(&o.maxTime, "max-time", 0,
			"start no new work after `TIME`; the next run with this option continues from there"),
		o.jobsFlag(), o.jsonFlag(), o.verboseFlag(),
	)
}

// Only a verify with --max-time writes hints into every repository.
func (o *verifyOptions) mode() mode { return mode{uncounted: !o.given["max-time"]} }

func runVerify(ctx context.Context, o *verifyOptions, out *console) error {
	source, err := o.open(o.repository, out.logger())
	if err != nil {
		return err
	}
	defer source.Close()
	local, limit := backend.Dir(transport.LocalDir(o.repository)), o.maxTime
	if limit < 0 || limit > 0 && local == "" {
		return fault.New(fault.Usage, "verify: --max-time needs a positive duration and a local repository")
	}
	if o.blobs != "" { // the next step of a finding is typed in another directory
		if o.blobs, err = filepath.Abs(o.blobs); err != nil {
			return err
		}
	}
	tell, done := out.progress("verify")
	standby, applied := standbyOfBlobs(ctx, o.blobs, o.data, source)
	res, err := verify.Repository(ctx, source,
		verify.Options{Quick: o.quick, Blobs: o.blobs, StandbyData: standby, StandbyEntry: applied, Jobs: o.jobs,
			Local: local, MaxTime: limit, Progress: tell, Record: true, Log: out.logger()})
	done()
	if res.Repository == "" {
		return err
	}
	return cmp.Or(err, out.report(res, func(w io.Writer) {
		printVerification(w, res, o.verbose || isTerminal(out.stdout))
	}))
}

func printVerification(w io.Writer, r verify.Result, verbose bool) {
	n := 0
	for _, chain := range r.Chains {
		for _, inc := range chain.Increments {
			n++
			if inc.Problem != "" {
				plain.Fprintf(w, "BAD  %s\n     %s\n", inc.File, inc.Problem)
			} else if verbose {
				plain.Fprintf(w, "good %s\n", inc.File)
			}
		}
	}
	for _, p := range r.Problems {
		plain.Fprintf(w, "BAD  %s\n", p)
	}
	for _, p := range r.Warnings {
		plain.Fprintf(w, "warning: %s\n", p)
	}
	for _, p := range r.Unpublished {
		plain.Fprintf(w, "not published: %s (a run died or is still writing; it is ignored)\n", p)
	}
	if stale := len(r.Stale); verbose && stale > 0 {
		plain.Fprintf(w, "stale: %s from %s on, not part of the history since a promotion: see "+
			"zodbrepl log\n", fault.Count(stale, "increment"), r.Stale[0])
	}
	if verbose && r.OK {
		how := ""
		if r.Quick {
			how = ", stored sizes and hashes only"
		}
		blobs := ""
		if r.Blobs > 0 {
			blobs = fmt.Sprintf(", %s (%s)", fault.Count(r.Blobs, "blob"), units.Bytes(r.BlobBytes))
		}
		if r.Partial {
			how = ", the rest is left to the next run"
		}
		plain.Fprintf(w, "all good: %s, %s%s%s\n", fault.Count(len(r.Chains), "chain"), fault.Count(n, "increment"),
			blobs, how)
	}
}
