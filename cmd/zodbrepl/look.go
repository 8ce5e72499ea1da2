package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/look"
	"zodbrepl/internal/plain"
	"zodbrepl/restore"
	"zodbrepl/transport"
)

// lookText ends the help of each command that looks inside a database.
const lookText = `

PATH begins above the site, as in /Plone/news. With a configuration, the
command reads the live Data.fs if that has the recovery point. Otherwise it
recovers a chain without its blobs to a temporary file in --scratch. It locks
nothing, and runs no code of the database. If something cannot be read, it
reports that with the rest, and exits with code 4 for damage, else 1.`

// lookCommand completes the definition of such a command.
func lookCommand(c *command) *command {
	c.arguments, c.text, c.codes = []string{"[PATH]"}, c.text+lookText, []int{4, 5, 6, 75}
	c.use, c.is, c.settings = site.Examines|site.Decrypts, portable, "repository blobs jobs scratch"+placeSettings
	c.unused = append(c.unused, unusedWithData)
	return c
}

var unusedWithData = unused{"repository scratch jobs", "cannot be used with --data, which is read as it is",
	with("data")}

const defaultScratch = "/var/tmp"

// objectOptions name an object and its moment.
type objectOptions struct {
	common
	path, oid, at, scratch, since string
}

// objectFlags returns their flags around those of a command.
func (o *objectOptions) objectFlags(own ...cli.Flag) []cli.Flag {
	return o.withPlace(slices.Concat([]cli.Flag{
		textFlag(&o.repository, "repository r", "", "the `REPOSITORY`: a directory, or "+transport.RemoteForms()),
		textFlag(&o.data, "data f", "", "read `DATA.FS` instead of a repository; a server may be using it"),
		textFlag(&o.path, "path", "", "the `PATH` of the object, such as /Plone/news"),
		textFlag(&o.oid, "oid", "", "the `OID` of the object, in hexadecimal, instead of a path"),
		atFlag(&o.at, "the newest that has the object"),
	}, own, []cli.Flag{
		textFlag(&o.scratch, "scratch", defaultScratch,
			"keep the temporary Data.fs in `DIR`, which needs free space for the database without its blobs"),
		textFlag(&o.blobs, "blobs", "",
			"the blob directory `DIR` of DATA.FS; for a repository, of the blobs that are missing there"),
		o.jobsFlag(), o.jsonFlag(), o.verboseFlag(),
	})...)
}

func (o *objectOptions) sinceFlag(usage string) cli.Flag {
	return textFlag(&o.since, "since", "", usage+" after `MOMENT`: a tid, or the beginning of a time")
}

// object checks the path, and returns the oid or nil.
func (o *objectOptions) object() (*filestorage.OID, error) {
	switch o.path = strings.TrimSpace(o.path); {
	case strings.Contains(o.path, "://"):
		return nil, fault.New(fault.Usage, "%s: the path %q is a URL", o.command, plain.WithoutPassword(o.path)).
			Remedy("give the path in the database, which begins with the id of the site: /Plone/news")
	case o.oid == "":
		return nil, nil
	}
	oid, err := filestorage.ParseOID(strings.ToLower(strings.TrimSpace(o.oid)))
	if err != nil {
		return nil, fault.New(fault.Usage, "%s: --oid", o.command).Because(err)
	}
	return &oid, nil
}

// lookRequest returns all of a request but its source and its moment.
func (o *objectOptions) lookRequest(p *stepProgress) (r look.Request, err error) {
	names := slices.DeleteFunc(append([]string{o.path, o.oid}, o.arguments...), func(s string) bool { return s == "" })
	if len(names) > 1 {
		return r, fault.New(fault.Usage, "%s: give only one of PATH, --path and --oid", o.command)
	}
	o.path = cmp.Or(o.path, cmp.Or(o.arguments...))
	r = p.request()
	r.OID, err = o.object()
	r.Path, r.IsExact, r.Scratch, r.Blobs, r.Jobs = o.path, o.at != "", o.scratch, o.blobs, o.jobs
	if err != nil || o.since == "" {
		return r, err
	}
	now, err := hostNow()
	if err != nil {
		return r, err
	}
	v, err := parseBound("--since", o.since, 0, now, r.Log)
	if r.Since, _ = v.Span(); v.TID == 0 && !v.Before {
		r.Since--
	}
	return r, err
}

// look calls ask with the copy that has the moment. With isSearch and without --at, it goes on to the other copies
// until one has the object. ask may be called again after an error.
func (o *objectOptions) look(ctx context.Context, p *stepProgress, isSearch bool, ask func(look.Request) error) error {
	r, err := o.lookRequest(p)
	if err != nil {
		return err
	}
	isAsked := false
	o.hasOneAttempt = isSearch // it would go on past a damaged file, or could not take its output back
	run := func(source backend.Place, at restore.Moment) error {
		defer p.end()
		if r.Repository, r.At, isAsked = source, at, true; at.TID != 0 && at.TID < r.Since {
			return fault.New(fault.Usage, "%s: --since %q is after --at %q", o.command, o.since, o.at)
		}
		return ask(r)
	}
	if r.Data = o.data; o.data == "" && !o.isRepositoryTyped && isRegularFile(o.db.Configured.Data) {
		r.Data = o.db.Configured.Data
	}
	if o.data != "" || o.repository == "" {
		if o.data = r.Data; r.Data == "" {
			return fault.New(fault.Usage, "%s: --repository or --data is required", o.command)
		}
		at, err := o.momentInFile(ctx, p.out)
		if r.Blobs = cmp.Or(o.blobs, o.blobsOfData()); err != nil {
			return err
		}
		return run(nil, at)
	}
	v, err := o.readMoment(ctx, o.at, p.out)
	if err != nil {
		return err
	}
	if isSearch = isSearch && o.at == ""; isSearch {
		r.Seen = &restore.Seen{}
	}
	if o.at == "" && r.Data != "" { // no other copy is asked unless it is needed
		err = o.withOwn(ctx, r.Log, run)
		if r.Data = ""; !isSearch || !mayBeElsewhere(err) && !errors.Is(err, look.ErrUnsearched) ||
			o.db.OtherCopies(shortPatience) == nil {
			return err
		}
	}
	if searched := fmt.Sprint(r.Repository); isSearch {
		return o.fromAnyCopy(ctx, p, func(source backend.Place, at restore.Moment) error {
			if source.String() == searched {
				return err
			}
			return run(source, at)
		})
	}
	if err = o.withValue(ctx, v, p.out, run); !isAsked && r.Data != "" && v.HasTIDs() {
		if live := run(nil, momentOf(v)); !errors.Is(live, fault.Gap) {
			return live
		}
	}
	return err
}

// withOwn calls run with the repository of the command, or with none if that cannot be opened.
func (c *common) withOwn(ctx context.Context, log *slog.Logger, run func(backend.Place, restore.Moment) error) error {
	own, err := c.open(c.repository, log)
	if err != nil {
		log.Warn("the repository cannot be read: using only Data.fs", "err", err)
		return run(nil, restore.Moment{})
	}
	defer own.Close()
	return c.searchBeside(own, log).mending(ctx, own, func(p backend.Place) error { return run(p, restore.Moment{}) })
}

// suggest returns a command that reads the same Data.fs or repository.
func (o *objectOptions) suggest(a advisor, c fault.Command, from look.Origin) string {
	if from.Data != "" {
		if c = c.With("-f", site.Absolute(from.Data)); o.blobs != "" {
			c = c.With("--blobs", site.Absolute(o.blobs))
		}
		return c.String()
	}
	if o.storage == "" || o.isRepositoryTyped {
		c = c.With("-r", site.Absolute(from.Repository))
	}
	if o.scratch != defaultScratch {
		c = c.With("--scratch", site.Absolute(o.scratch))
	}
	return a.complete(c).String()
}

// momentInFile returns the moment of --at for a Data.fs.
func (o *objectOptions) momentInFile(ctx context.Context, out *console) (at restore.Moment, err error) {
	v, err := o.readMoment(ctx, o.at, out)
	switch {
	case err != nil || v.Latest && !v.Before:
		return at, err
	case !v.HasTIDs():
		return at, fault.New(fault.Usage, "%s: --at %q needs a repository", o.command, o.at).
			Remedy("with --data, give a tid or a time")
	}
	return momentOf(v), nil
}

// blobsOfData returns the blob directory of --data by the configuration, or else by the usual layouts; "" if there is
// none. A wrong one does no harm: a blob's name has its oid and its tid.
func (o *objectOptions) blobsOfData() string {
	all, _ := o.anyFile().databases()
	for _, s := range all {
		if site.IsSamePath(s.Data, strings.TrimSuffix(o.data, ".old")) {
			return s.Blobs
		}
	}
	for _, usual := range []string{"../blobstorage", "blobstorage", "blobs"} {
		if dir := filepath.Join(filepath.Dir(o.data), usual); isDirectory(dir) {
			return dir
		}
	}
	return ""
}
