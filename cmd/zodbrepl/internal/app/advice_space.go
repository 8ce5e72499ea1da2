package app

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/timeout"
)

// withPrunes returns the next step of an error, which may be nil. If that is about space, it adds a prune for each
// copy on a full disk, whichever function has given the error its step.
func (a Advisor) withPrunes(step fault.Step, err error) fault.Step {
	for _, where := range a.fullCopies(err) {
		if !slices.ContainsFunc(site.ParseAll(prunedBy(step)), where.Is) {
			step = fault.Stepf("%s%s", step, fault.OrPrune(where.String()))
		}
	}
	return step
}

// fullCopies returns the copies on whose disks an error has found too little space.
func (a Advisor) fullCopies(err error) []site.Address {
	var full []string
	for _, cause := range causesOf(err) {
		full = append(full, prunedBy(fault.NextStep(cause))...)
		if path := unwritten(cause); path != "" {
			full = append(full, a.copiesAt(path)...)
		}
	}
	return site.ParseAll(full)
}

// IsFull reports whether an error has found too little space on the disk of a copy.
func (a Advisor) IsFull(where site.Address, err error) bool {
	return slices.ContainsFunc(a.fullCopies(err), where.LeadsTo)
}

// causesOf returns an error and all that it wraps or joins.
func causesOf(err error) []error {
	all := []error{err}
	switch e := err.(type) {
	case nil:
		return nil
	case interface{ Unwrap() error }:
		all = append(all, causesOf(e.Unwrap())...)
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			all = append(all, causesOf(cause)...)
		}
	}
	return all
}

// prunedBy returns the copies in which a step frees space.
func prunedBy(step fault.Step) (copies []string) {
	step.Map(func(c fault.Command) fault.Command {
		if where := c.Frees(); where != "" {
			copies = append(copies, where)
		}
		return c
	})
	return copies
}

// unwritten returns the path of an error of the system about space, and "" for any other error.
func unwritten(err error) string {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return ""
	}
	switch e := err.(type) {
	case *fs.PathError:
		return e.Path
	case *os.LinkError:
		return e.New
	}
	return ""
}

// copiesAt returns the copies on the file system of a path. A recovery gets none: it may still need their backups.
func (a Advisor) copiesAt(path string) []string {
	if a.Recovery != nil {
		return nil
	}
	known := a.Known().Addresses()
	limit := timeout.Limit{Where: timeout.Path(path), After: AdviceLimit}
	copies, _ := timeout.Get(a.db.Site.Background(), limit, func() (copies []string, _ error) {
		full, err := diskspace.At(path)
		for dir := path; err != nil && dir != filepath.Dir(dir); full, err = diskspace.At(dir) {
			dir = filepath.Dir(dir) // the file was removed, or never created
		}
		isOnIt := func(dir string) bool {
			disk, unknown := diskspace.At(dir)
			return err == nil && unknown == nil && disk.Device == full.Device
		}
		for _, c := range known {
			if c.Dir != "" && (isOnIt(c.Dir) || isOnIt(filepath.Join(c.Dir, "blobs"))) {
				copies = append(copies, c.String())
			}
		}
		return copies, nil
	}, nil)
	return copies
}

// freeing completes the prune of fault.OrPrune. Its path and its rule replace the configured policy. The rules in
// the URL and in the environment would still keep more, so it leaves out the former and overrides the latter.
func (a Advisor) freeing(where string) fault.Command {
	address := site.Parse(withoutPolicy(spelledIn(a.Known(), site.Parse(where)).String()))
	var count any = fault.KeptCount
	if n, err := a.countToKeep(address); err == nil && n == 0 {
		return fault.Words("no prune can do that now, since the newest backup needs all the others")
	} else if err == nil {
		count = n
	}

	d := newDraft(FindCommand("prune"), fault.Run("prune", "-r", address, "--keep-last", count).Args())
	for _, s := range Settings {
		_, values := s.InEnvironment()
		if isSet := values != nil || os.Getenv("ZODBREPL_STORAGE") != ""; isSet && strings.HasPrefix(s.Name, "keep-") {
			d.add(s.Name, leastOf(s.Name))
		}
	}
	a.addAccess(d, a.Known().For(d.Use), false)
	d.add("node-name", a.nodeName)
	return d.line()
}

// leastOf returns the value with which a rule of retention keeps least.
func leastOf(rule string) string {
	if rule == "keep-within" {
		return "1min"
	}
	return "0"
}

// withoutPolicy returns a path or URL without its rules of retention.
func withoutPolicy(where string) string {
	base, query, _ := strings.Cut(where, "?")
	if query == "" || !strings.Contains(base, "://") {
		return where
	}
	isRule := func(option string) bool { return strings.HasPrefix(option, "keep-") }
	options := slices.DeleteFunc(strings.Split(query, "&"), isRule)
	return strings.TrimSuffix(base+"?"+strings.Join(options, "&"), "?")
}

// countToKeep returns the --keep-last that makes space for the next backups in a copy, or 0 if no chain can go.
func (a Advisor) countToKeep(where site.Address) (int, error) {
	if a.open == nil {
		return 0, errors.ErrUnsupported
	}
	ctx, cancel := clock.Within(a.db.Site.Background(), ShortPatience)
	defer cancel()
	place, err := a.open(ctx, a.db.AsSource(where))
	if err != nil {
		return 0, err
	}
	defer place.Close()
	cuts, err := catalog.Cuts(ctx, place)
	if err != nil || len(cuts) == 0 {
		return 0, err
	}
	return withBlobs(ctx, place, cuts).KeepLast, nil
}

// withBlobs returns a cut that also makes space for new blobs: it frees twice what an old chain takes on average, with
// the blobs that only old chains have. If that cannot be determined in time, it returns the smallest one.
func withBlobs(ctx context.Context, place backend.Place, cuts []catalog.Cut) catalog.Cut {
	try := func(c catalog.Cut) (retention.Result, error) {
		return retention.Prune(ctx, place, retention.Options{Keep: retention.Keep{Last: c.KeepLast}, DryRun: true})
	}
	largest := cuts[len(cuts)-1]
	all, err := try(largest)
	if err != nil || all.Blobs == 0 {
		return cuts[0]
	}

	wanted := 2 * all.Freed / int64(largest.Chains)
	i, _ := slices.BinarySearchFunc(cuts[:len(cuts)-1], wanted, func(c catalog.Cut, wanted int64) int {
		res, err := try(c)
		if err != nil {
			return 0
		}
		return cmp.Compare(res.Freed, wanted)
	})
	return cuts[i]
}
