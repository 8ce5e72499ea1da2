package auditstate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// Reach says that a copy has had a chain up to some entry. A chain that vanishes with its entries leaves no trace in
// the copy, which may begin at any full backup. So whoever publishes a full backup first notes the chain that it ends.
//
// Each is a file of its own, named by its hash: backups, shipments and audits add and remove them without a lock.
type Reach struct {
	Chain history.Name     `json:"full"`
	Last  history.Ref      `json:"last"`
	Zero  history.Ref      `json:"epoch_start"` // of Last, if it was readable: a copy that was begun anew has another
	Stamp repository.Stamp `json:"stamp"`       // names the chain in messages
}

const (
	reachExt = "reach-"
	maxReach = 16 << 20 // bytes of an Away
)

// encode returns the file of a Reach, an Away or an expiry.
func (o Of) encode(ctx context.Context, r any) (name string, content []byte) {
	content, _ = json.Marshal(r) // it has only numbers and strings
	return o.File(ctx, fmt.Sprintf("%s%.16x", reachExt, sha256.Sum256(content))), content
}

// Reaches returns the known ones, the oldest first. It removes those that are damaged, so that they are noted again.
func (o Of) Reaches(ctx context.Context) ([]Reach, error) {
	found, err := o.readReaches(ctx)
	return found.reaches, err
}

// reachFiles are the contents of the files that are named by their hashes.
type reachFiles struct {
	reaches []Reach
	away    []Away
	expired []expiry
}

func (o Of) readReaches(ctx context.Context) (found reachFiles, _ error) {
	files, err := dirlimit.ListIfAny(ctx, o.Repository, Dir)
	prefix := o.File(ctx, reachExt)
	for _, f := range files {
		name := Dir + "/" + f.Name()
		if !strings.HasPrefix(name, prefix) || strings.HasSuffix(name, durable.TempSuffix) {
			continue
		}
		var r Reach
		var a Away
		var e expiry
		b, unread := backend.ReadSmall(ctx, o.Repository, name, maxReach)
		for _, form := range []any{&r, &a, &e} {
			_ = json.Unmarshal(b, form) // the name shows damage
		}
		asExpiry, _ := o.encode(ctx, e)
		asReach, _ := o.encode(ctx, r)
		asAway, _ := o.encode(ctx, a)
		switch {
		case name == asReach:
			found.reaches = append(found.reaches, r)
		case name == asAway:
			found.away = append(found.away, a)
		case name == asExpiry:
			found.expired = append(found.expired, e)
		case unread == nil, errors.Is(unread, fault.Corrupt):
			_ = o.Repository.Remove(ctx, name)
		case !errors.Is(unread, fs.ErrNotExist): // else a later one has replaced it
			err = fault.New(nil, "a record of the audit cannot be read: %s", fault.Line(unread)).
				Remedy("check the owner, the permissions and the disk of %s", o.Repository.Path(name))
		}
	}
	slices.SortStableFunc(found.reaches, func(a, b Reach) int { return a.Last.Compare(b.Last.Name) })
	slices.SortStableFunc(found.away, func(a, b Away) int { return a.Head.Compare(b.Head.Name) })
	return found, err
}

// ReplaceReaches adds the new ones, and then removes those that are only in was. A crash leaves, at the point:
//
//	"reach noted"   both, which are both true
func (o Of) ReplaceReaches(ctx context.Context, was, now []Reach) error {
	for _, r := range now {
		if !slices.Contains(was, r) {
			name, content := o.encode(ctx, r)
			if err := o.Repository.Create(ctx, name, content); err != nil {
				return err
			}
			crashpoint.At(ctx, "reach noted")
		}
	}
	var outdated []string
	for _, r := range was {
		if !slices.Contains(now, r) {
			name, _ := o.encode(ctx, r)
			outdated = append(outdated, name)
		}
	}
	return o.Repository.Remove(ctx, outdated...)
}

// NoteChain records that the copy has the chain that leads to head.
func (o Of) NoteChain(ctx context.Context, log *history.Log, head history.Ref) error {
	last, ok, err := log.NewestIncrement(ctx, head)
	if !ok {
		return err
	}
	r := Reach{Chain: last.Data.Chain, Last: last.Ref(), Stamp: repository.StampOf(last.Data.File)}
	if zero, err := log.Read(ctx, last.Zero()); err == nil {
		r.Zero = zero.Ref()
	}
	if full, err := log.Read(ctx, r.Chain); err == nil && full.Data != nil {
		r.Stamp = repository.StampOf(full.Data.File)
	}
	known, _ := o.Reaches(ctx) // the audit reports that
	stays := func(was Reach) bool { return was.Chain != r.Chain || was.Last.Compare(last.Name) > 0 }
	return o.ReplaceReaches(ctx, slices.DeleteFunc(known, stays), []Reach{r})
}

// ForgetPruned is for the chains that a prune has removed. Its marks tell the audit the same, but they are lost if the
// copy is emptied first.
func (o Of) ForgetPruned(ctx context.Context, chains []repository.Stamp) error {
	known, err := o.Reaches(ctx)
	stays := func(r Reach) bool { return !slices.Contains(chains, r.Stamp) }
	return cmp.Or(o.ReplaceReaches(ctx, slices.DeleteFunc(known, stays), nil), err)
}

// ForgetChains is for a copy that is begun anew on purpose.
func (o Of) ForgetChains(ctx context.Context) error {
	all, err := o.Reaches(ctx)
	return cmp.Or(o.ReplaceReaches(ctx, all, nil), err)
}
