package restore

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/moment"
)

// Moment is a point in a database's history: every transaction up to its TID, included, has happened. The zero value
// is the newest one.
type Moment = catalog.Moment

// Location describes how a repository holds a moment, to compare it with other copies.
type Location = catalog.Location

// ErrMomentMissing matches the error of a recovery whose repository does not have the moment. Nothing was written, and
// another copy of the repository may have it. It is of kind Gap.
var ErrMomentMissing = catalog.ErrMomentMissing

// Locate finds a moment as Recover does, and returns the error that Recover has if it is not there. Lineage and Epoch
// are set even then, as far as they are known.
func Locate(ctx context.Context, src backend.Source, at Moment) (Location, error) {
	return catalog.Locate(ctx, src, at)
}

// ParseMoment parses a value of --at, other than a name: the end of what ParseSpan returns. "" and "latest" are the
// newest moment.
func ParseMoment(s string) (Moment, error) {
	if s == "" || s == "latest" {
		return Moment{}, nil
	}
	v, err := parseBound(s)
	if err != nil {
		return Moment{}, err
	}
	_, last := v.Span()
	return Moment{TID: last, Time: last.Time(), Named: v.TID != 0 && !v.Before, Before: v.Before,
		BeforeTID: v.TID != 0 && v.Before}, nil
}

// ParseSpan returns the first and the last tid of a tid or a time. An error is of kind Usage.
// docs/recovery-points.md has all forms; the plain ones are:
//
//	a tid                      16 hexadecimal digits, with or without 0x
//	a date, and a time         2024-03-01 10:30[:00[.25]][+01:00], also with a T, as RFC 3339 has it
//	repozo's date              2024-03-01[-10[-30[-00]]]
//	yesterday
//
// Without a zone it is UTC. A time is that whole day, hour, minute or second. With a fraction it is exact: so this
// program prints the times of transactions.
func ParseSpan(s string) (first, last filestorage.TID, err error) {
	v, err := parseBound(s)
	if err != nil {
		return 0, 0, err
	}
	first, last = v.Span()
	return first, last, nil
}

func parseBound(s string) (moment.Value, error) {
	now, err := clock.Now()
	if err != nil {
		return moment.Value{}, fault.New(fault.Usage, "recovery point %q", s).Because(err)
	}
	return moment.ParseBound(s, now.Local())
}

// MomentAt returns the moment whose last transaction is tid.
func MomentAt(tid filestorage.TID) Moment { return Moment{TID: tid, Time: tid.Time()} }
