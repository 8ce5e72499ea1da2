package copysearch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/internal/fault"
)

// search reads the copies of a repository, and reports those that it cannot read. moment.go chooses among them.
type search struct {
	*app.Common
	own    backend.Place
	copies []*OtherCopy
	log    *slog.Logger
	do     func(backend.Place, catalog.Moment) error

	isChosen bool         // another copy was used
	notes    []string     // why each copy was not used
	steps    []fault.Step // that use one nevertheless
}

// newSearch opens the repository of the command, which the caller closes.
func newSearch(ctx context.Context, c *app.Common, log *slog.Logger) (s *search, err error) {
	own, err := c.OpenUnsealed(c.Repository, log)
	return searchBeside(ctx, c, own, log), err
}

func searchBeside(ctx context.Context, c *app.Common, own backend.Place, log *slog.Logger) *search {
	s := &search{Common: c, own: own, log: log}
	for _, where := range c.DB.Fallbacks(ctx, app.ShortPatience).Addresses() {
		s.copies = append(s.copies, &OtherCopy{where: where})
	}
	return s
}

// OtherCopy is a copy of the repository of a command, with the facts that a search has read from it.
type OtherCopy struct {
	where      site.Address
	unknown    error // it cannot be read; it is not asked again
	isReported bool
	catalog.Candidate
}

func (o *OtherCopy) String() string { return o.where.Name }

// Argument returns the copy for a suggested command, with the key and the options that it needs.
func (o *OtherCopy) Argument() string {
	if o.where.IsBucket || o.where.Key != "" {
		return o.where.String()
	}
	return o.String()
}

// ask reads a copy, with a short timeout. Any error but a missing moment makes the copy unknown.
func (s *search) ask(ctx context.Context, c *OtherCopy, read func(backend.Place) error) error {
	if c.unknown != nil {
		return c.unknown
	}
	place, err := s.OpenBriefly(ctx, c.where, nil, s.log)
	if err == nil {
		defer place.Close()
		err = read(place)
	}
	if !isMissing(err) {
		c.unknown = err
	}
	return err
}

// read calls do with a copy, and again with the files of the others in place of damaged ones if it has met any. The
// damage is recorded. A repository that was given with -r stands alone: a script may be testing it.
func (s *search) read(ctx context.Context, source backend.Place, at catalog.Moment) error {
	if s.IsRepositoryTyped || s.copies == nil {
		return s.do(source, at)
	}
	if !s.HasOneAttempt {
		if err := s.do(source, at); !catalog.MayHelp(err) || ctx.Err() != nil {
			return err
		}
		readonce.StoreOf(source).ForgetMetadata()
	}
	var others []backend.Source
	if s.own != nil && source.String() != s.own.String() {
		others = append(others, s.own)
	}
	for _, c := range s.copies {
		place, err := s.OpenBriefly(ctx, c.where, nil, s.log)
		if err == nil { // else it was reported as unknown
			defer place.Close()
			if place.String() != source.String() && c.unknown == nil {
				others = append(others, place)
			}
		}
	}
	union := catalog.NewUnion(source, others, s.log)
	err := s.do(union, at)
	for _, damage := range union.Damage() {
		app.RecordDamage(ctx, s.Common, s.log, damage)
	}
	return err
}

// warnOfUnknown is for a recovery that may end before its moment.
func (s *search) warnOfUnknown() {
	for _, c := range s.copies {
		if c.unknown != nil && !c.isReported {
			c.isReported = true
			s.log.Warn("it is not known whether another copy has more transactions up to the recovery point",
				"target", c, "err", c.unknown)
		}
	}
}

// explain adds to the error of the repository what the other copies have.
func (s *search) explain(err error) error {
	if err == nil || len(s.copies) == 0 {
		return err
	}
	all, next := []error{err}, fault.Advice(err)
	for _, step := range s.steps {
		next = fault.Stepf("%s\n%s", step, next)
	}
	for _, note := range s.notes {
		all = append(all, errors.New(note))
	}
	for _, c := range s.copies {
		if c.unknown != nil { // as text: the exit code stays that of the repository
			all = append(all, fmt.Errorf("it is not known whether %s has it: %s", c,
				strings.ReplaceAll(c.unknown.Error(), "\n", "; ")))
			next = fault.Stepf("%s\n%s", stepToRead(c.String(), c.unknown), next)
		}
	}
	return fault.New(nil, "").Because(errors.Join(all...)).Keeping("%s", fault.Kept(err)).Remedy("%s", next)
}

// stepToRead returns the next step for a copy that has failed with an error.
func stepToRead(name string, err error) fault.Step {
	if errors.Is(err, backend.ErrSealed) {
		return fault.Stepf("to read %s, give the path of recovery.key with --key", name)
	}

	advice := fault.Advice(err).Map(func(c fault.Command) fault.Command {
		if c.Creates != "" { // an empty repository in its place would hide that the copy is missing
			return fault.Command{}
		}
		return c
	})
	if advice.String() != "" {
		return fault.Stepf("to read %s: %s", name, advice)
	}
	return fault.Stepf("make %s readable, and run the command again", name)
}
