package rollback

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/strictjson"
)

const (
	// fileName is in a directory whose readers ignore unknown names, and whose files writer.key decrypts.
	fileName  = "findings/rollback.notice"
	format    = 1
	maxNotice = 16 << 10
)

// Notice announces a rollback.
type Notice struct {
	Format    int       `json:"format"`
	Host      string    `json:"host"`
	Announced time.Time `json:"announced_at"`
	Epoch     int       `json:"epoch"`
	// Horizon is not before any transaction that existed at the announcement, and is before every later one.
	Horizon filestorage.TID `json:"horizon_tid"`
	// After is the last entry before the rollback. It is zero while the last commits are being backed up.
	After history.Name `json:"after_entry,omitzero"`
	// Given is the recovery point as it was typed, and Exact the same in a form that means the same at any time.
	Given string `json:"given_at,omitempty"`
	Exact string `json:"exact_at,omitempty"`
}

// HasLapsed reports whether a log has gone on since the notice, with the rollback or without it. last is the last
// transaction of its newest increment.
func (n Notice) HasLapsed(head history.Name, last filestorage.TID) bool {
	isPassed := n.After != history.Name{} && head.Compare(n.After) > 0
	return isPassed || head.Epoch > n.Epoch || last > n.Horizon
}

// Announce stores a notice in a copy of the history with a lineage, which is "" if it is not known. It leaves any
// other place unchanged: an empty target must stay empty.
func Announce(ctx context.Context, p backend.Place, lineage string, n Notice) error {
	sight := repository.ReadLog(p).Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil || len(sight.Epochs) == 0 || lineage != "" && sight.Lineage != lineage {
		return sight.Err
	}

	n.Format = format
	n.Epoch = max(n.Epoch, sight.Line().At.Epoch)
	content, err := json.MarshalIndent(n, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, p, fileName, append(content, '\n'))
}

// Withdraw removes the notice of a place, if it has one. An account that may not delete empties the file.
func Withdraw(ctx context.Context, p backend.Place) error {
	if _, ok, err := Read(ctx, p); !ok && !errors.Is(err, fault.Corrupt) {
		return err
	}
	err := p.Remove(ctx, fileName)
	if errors.Is(err, fs.ErrPermission) {
		return backend.WriteFile(ctx, p, fileName, nil)
	}
	return err
}

// Read returns the notice of a place, also one that has lapsed.
func Read(ctx context.Context, src backend.Source) (n Notice, ok bool, err error) {
	content, err := backend.ReadSmall(ctx, src, fileName, maxNotice)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return n, false, nil
	case err != nil || len(content) == 0:
		return n, false, err
	}

	where := fault.Path(src, fileName)
	if found := strictjson.Format(content); found > format {
		return n, false, fault.Later(nil, where+": a notice of a rollback", found, format)
	}
	if err := strictjson.DecodeKnown(content, &n); err != nil || n.Format != format {
		return Notice{}, false, fault.New(fault.Corrupt, "%s is not a notice of a rollback", where).Because(err)
	}
	return n, true, nil
}

// Pending returns the notice of a rollback that has not reached a place yet.
func Pending(ctx context.Context, src backend.Source) (n Notice, ok bool, err error) {
	n, ok, err = Read(ctx, src)
	if !ok {
		return n, false, err
	}

	head, newest, err := newestIncrement(ctx, repository.ReadLog(src))
	if err != nil {
		return n, false, err
	}
	var last filestorage.TID
	if newest.Entry != nil {
		last = newest.Data.LastTID
	}
	return n, !n.HasLapsed(head, last), nil
}

// newestIncrement returns the head of a log, and a record without an entry if the log has no increment.
func newestIncrement(ctx context.Context, log *history.Log) (history.Name, history.Record, error) {
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil || len(sight.Epochs) == 0 {
		return history.Name{}, history.Record{}, sight.Err
	}
	head := sight.Line().At
	newest, _, err := log.NewestIncrement(ctx, head)
	return head.Name, newest, err
}
