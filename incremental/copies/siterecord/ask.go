package siterecord

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// Report is what a target shows of its site.
type Report struct {
	HasPolicy bool           // false: the target has no usable record, so the next three fields are not known
	Keep      retention.Keep // for this target, with the rules that the master has inherited
	Prunes    bool           // the master applies Keep to the target
	TimeZone  string         // "": not set

	Host, Data string // the master, by the newest entry of the log
	// LastWritten is the time of the newest entry, commit in a journal or record, by the master's clock. It is zero if
	// the target has no log. An old one does not show that the master is off: an idle master writes nothing.
	LastWritten time.Time
	LastCommit  filestorage.TID // in the journals after the newest entry; 0: they have none
}

// Ask reads the policy in a target, and the last traces of its master. It writes nothing. The error is that of a
// target that cannot be read.
func Ask(ctx context.Context, target backend.Source) (Report, error) {
	log := repository.ReadLog(target)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil || len(sight.Epochs) == 0 {
		return Report{}, sight.Err
	}
	head, err := log.Read(ctx, sight.Hint().Head.Name)
	if err != nil {
		return Report{}, err
	}
	commit, err := lastCommit(ctx, target, head.Name)
	if err != nil {
		return Report{}, err
	}
	r, _, err := read(ctx, target)
	if err != nil {
		return Report{}, err
	}
	if r.Lineage != sight.Lineage {
		r = record{}
	}

	last := head.Created
	if r.Seen.After(last) {
		last = r.Seen
	}
	if commit != 0 && commit.Time().After(last) {
		last = commit.Time()
	}
	keep, _ := r.retained().parse() // decode has checked them
	return Report{HasPolicy: r.Format != 0, Keep: keep, Prunes: r.Prunes, TimeZone: r.TimeZone,
		Host: head.Host, Data: head.Path, LastWritten: last, LastCommit: commit}, nil
}

// lastCommit returns the last transaction in the journals from that of an entry on. While a full backup is on its way,
// the commits are in the journal of an entry that the target does not have yet.
func lastCommit(ctx context.Context, target backend.Source, head history.Name) (last filestorage.TID, _ error) {
	journals, err := repository.Journals(ctx, target)
	if err != nil {
		return 0, err
	}
	for _, of := range journals {
		if of.Epoch != head.Epoch || of.Number < head.Number {
			continue
		}
		tid, err := repository.LastInJournal(ctx, target, of)
		if err != nil {
			return 0, err
		}
		last = max(last, tid)
	}
	return last, nil
}
