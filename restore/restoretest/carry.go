package restoretest

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/google/uuid"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Carry brings a directory up to date with the repository of a master, as transport does: it does what the judge says,
// step by step. The error is that of the verdict with which it ends.
func Carry(from, to backend.Dir) error {
	ctx := context.Background()
	own, there := repository.OpenLog(from), repository.OpenLog(to)
	for {
		origin := own.Sight(ctx, history.Line{}, history.Hint{})
		if origin.Err != nil || len(origin.Epochs) == 0 {
			return origin.Err
		}
		v := history.View{Node: history.Node{Role: history.Master, Lineage: origin.Lineage, Line: origin.Line()}}
		at, err := own.Read(ctx, v.Node.At.Name)
		if err != nil {
			return err
		}
		v.Node.Kind = at.Kind
		v.Log = there.Sight(ctx, v.Node.Line, history.Hint{})
		if n := len(v.Log.Epochs); n > 0 {
			if v.Origin, err = own.Origin(ctx, v.Node.Line, v.Log.Epochs[n-1].Head); err != nil {
				return err
			}
		}
		d := history.Judge(history.Ship, v)
		if d.Step == history.Stop {
			return d.Error()
		}
		if err := carry(ctx, d, v.Log, origin, from, to); err != nil {
			return err
		}
		if d.Step == history.CopyPromoted {
			return d.Error()
		}
	}
}

// carry does one step.
func carry(ctx context.Context, d history.Verdict, seen, origin history.Sight, from, to backend.Dir) error {
	own, there := repository.OpenLog(from), repository.OpenLog(to)
	switch d.Step {
	case history.CreateClosed:
		return appendTo(ctx, there, closing(seen, d.Promotion))
	case history.CopyOutcome:
		r, err := there.Read(ctx, d.Entry.Name)
		if err != nil {
			return err
		}
		return appendTo(ctx, own, r.Entry)
	case history.CopyPromoted:
		r, err := there.Read(ctx, d.Entry.Name)
		if err != nil {
			return err
		}
		if !origin.Epochs[len(origin.Epochs)-1].Kind.Closes() {
			if err := appendTo(ctx, own, closing(origin, r.Promotion.ID)); err != nil {
				return err
			}
		}
		return appendTo(ctx, own, r.Entry)
	}
	r, err := own.Read(ctx, d.Entry.Name) // CopyNext, CreatePromoted
	if err == nil && r.Data != nil {
		err = carryData(ctx, r, from, to)
	}
	if err != nil {
		return err
	}
	return appendTo(ctx, there, r.Entry)
}

// closing returns the entry that closes the newest epoch of a log for a promotion.
func closing(log history.Sight, promotion string) *history.Entry {
	head := log.Epochs[len(log.Epochs)-1].Head
	return &history.Entry{Format: history.Format, Lineage: log.Lineage, Name: head.Next(), Previous: &head,
		Kind: history.Closed, Host: "carrier", Path: "/carried", Node: uuid.NewString(),
		Created: time.Now().UTC().Truncate(time.Second), Version: "test", Promotion: &history.Promotion{ID: promotion}}
}

func appendTo(ctx context.Context, log *history.Log, e *history.Entry) error {
	_, won, err := log.Append(ctx, e)
	if err == nil && !won {
		err = errors.New("another host has created " + e.Name.Path())
	}
	return err
}

// carryData copies the files of an increment.
func carryData(ctx context.Context, r history.Record, from, to backend.Dir) error {
	full, err := repository.ReadLog(from).Read(ctx, r.Data.Chain)
	if err != nil {
		return err
	}
	inc, err := repository.IncrementOf(r)
	if err != nil {
		return err
	}
	list := blob.InStore(repository.Blobs(ctx, from, inc))
	if err := to.PutBlobs(ctx, list, from, func(int64) {}); err != nil {
		return err
	}
	blobs := string(repository.StampOf(r.Data.File)) + ".blobs"
	for _, name := range []string{r.Data.File, blobs, string(repository.StampOf(full.Data.File)) + ".dat"} {
		b, err := os.ReadFile(from.Path(name))
		if errors.Is(err, fs.ErrNotExist) && (name != r.Data.File || r.Data.Empty()) {
			continue
		}
		if err == nil {
			err = backend.WriteFile(ctx, to, name, b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
