package main

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/export"
	"zodbrepl/transport"
)

// copySearch looks for the newest moment that has an object: in the repository, and then in the other copies, which
// may keep older chains.
type copySearch struct {
	*common
	run      func(backend.Place, restore.Moment) error
	progress *exportProgress
	first    *restore.Location // of the first copy that has backups
}

// inEachCopy returns the error of the repository if no copy has the object, with the copies that cannot be read.
func (s *copySearch) inEachCopy(ctx context.Context) error {
	others := s.otherCopies()
	isOpen, own := s.try(ctx, s.repository, len(others) > 0)
	last := own
	for _, where := range others {
		if !isOpen || ctx.Err() != nil {
			break
		}
		name := transport.TargetName(where)
		s.progress.tell(fmt.Sprintf("%s; trying %s", last, name))
		if isOpen, last = s.try(ctx, where, true); !isOpen {
			return last
		}
		if !errors.Is(last, export.ErrNotFound) {
			own = fault.New(nil, "%s was not searched (%v)", name, last).Because(own)
		}
	}
	return own
}

// try exports from a copy. isOpen reports that another one may help. With check, the copy must be readable and of the
// same database as the earlier ones: nearly every site has a /Plone/news.
func (s *copySearch) try(ctx context.Context, where string, check bool) (isOpen bool, _ error) {
	source, err := s.openUnsealed(where, s.progress.out.logger())
	if err != nil {
		return where != s.repository || !errors.Is(err, fault.Usage), err
	}
	defer source.Close()
	if check {
		l, err := restore.Locate(ctx, source, restore.Moment{})
		if s.first != nil && err == nil && !s.first.Admits(l) {
			return true, errors.New("it is not known to have the same database")
		}
		if s.first == nil && (err == nil || l.Lineage != "") {
			s.first = &l
		}
		if err != nil {
			return true, err
		}
	}
	err = s.run(source, restore.Moment{})
	return errors.Is(err, export.ErrNotFound), err
}
