package legacy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
)

// Release is the name of the first release.
const Release = "aa0274d"

// place is the end of an increment, as a promotion, a state and an answer name it.
type place struct {
	Stamp    stamp           `json:"stamp"`
	Position int64           `json:"position"`
	LastTID  filestorage.TID `json:"last_tid"`
}

// promotion says that a standby which had come to a place became the master.
type promotion struct {
	Epoch int       `json:"epoch"`
	ID    string    `json:"id"`
	Host  string    `json:"host"`
	Time  time.Time `json:"time"`
	place
}

// branch is the promotions that led to an increment or a node, oldest first.
type branch []promotion

// maxBranch is the number of promotions that a file has at most. Earlier ones are forgotten.
const maxBranch = 32

// UnmarshalJSON lets a promotion that has only its epoch stand for those that are forgotten.
func (b *branch) UnmarshalJSON(doc []byte) error {
	var all []promotion
	if err := json.Unmarshal(doc, &all); err != nil {
		return err
	}
	if len(all) > maxBranch || slices.ContainsFunc(all, promotion.isForgotten) {
		return errors.New("its promotions are too many, or have no id")
	}
	if *b = all; len(all) == maxBranch && all[0].Epoch > 2 {
		*b = slices.Insert(all, 0, promotion{Epoch: all[0].Epoch - 1})
	}
	return nil
}

func (p promotion) isForgotten() bool { return p.ID == "" }

// isKnown reports whether the branch tells how its epoch began.
func (b branch) isKnown() bool { return len(b) == 0 || !b[len(b)-1].isForgotten() }

// epoch returns the epoch that the branch leads to.
func (b branch) epoch() int {
	if len(b) == 0 {
		return 1
	}
	return b[len(b)-1].Epoch
}

// validate checks that the promotions lead to the epoch, and that each has an entry, in any lineage.
func (b branch) validate(epoch int) error {
	for i, p := range b {
		if p.isForgotten() && i+1 < len(b) {
			continue
		}
		if !p.Stamp.isValid() || p.Epoch <= b[:i].epoch() || b[:i+1].zero(p.ID).Validate() != nil {
			return fmt.Errorf("the promotion %.40q to epoch %d is not valid", p.ID, p.Epoch)
		}
	}
	if b.epoch() != epoch {
		return fmt.Errorf("it is of epoch %d, but its promotions lead to epoch %d", epoch, b.epoch())
	}
	return nil
}

// locator names the increment that ends at a place, in the epoch in which it was made. A clock may be behind, so a
// later transaction counts as much as a later stamp.
func (b branch) locator(at place) history.Ref {
	epoch := 1
	for _, p := range b {
		if at.Stamp > p.Stamp || at.LastTID > p.LastTID {
			epoch = p.Epoch
		}
	}
	return history.Locator(epoch, at.Stamp.time(), at.Position, at.LastTID)
}

// entryAt returns the last entry of a node that has come to a place on the branch.
func (b branch) entryAt(lineage string, at place) history.Ref {
	for i, p := range slices.Backward(b) {
		if p.place == at {
			return b[:i+1].zero(lineage).Ref()
		}
	}
	return b.locator(at)
}

// zero returns the entry that begins the epoch of the branch.
func (b branch) zero(lineage string) *history.Entry {
	if len(b) == 0 {
		e := b.entry(lineage, history.Begin, "", "", time.Time{})
		e.Name = beginName
		return e
	}
	p := b[len(b)-1]
	fork := b.locator(p.place)
	e := b.entry(lineage, history.Promoted, p.Host, "", p.Time)
	e.Name, e.Previous = history.Name{Epoch: p.Epoch}, &fork
	e.Promotion = &history.Promotion{ID: p.ID, NewestStamp: string(p.Stamp),
		Boundary: &history.Boundary{Position: p.Position, LastTID: p.LastTID}}
	return e
}

// zeros returns the entries that begin the epochs on the timeline of the branch, oldest first.
func (b branch) zeros(lineage string) history.Zeros {
	zeros := history.Zeros{b.zero(lineage)}
	for i := len(b) - 1; i >= 0; i-- {
		if fork := zeros[0].Previous; fork != nil && fork.Epoch == b[:i].epoch() && b[:i].isKnown() {
			zeros = slices.Insert(zeros, 0, b[:i].zero(lineage))
		}
	}
	return zeros
}

// node returns the id of the branch's master: that of its promotion.
func (b branch) node(lineage string) string {
	if len(b) == 0 {
		return idOf(lineage)
	}
	return b[len(b)-1].ID
}

// entry returns an entry of the branch's master, without its name and the part of its kind.
func (b branch) entry(lineage string, kind history.Kind, host, path string, at time.Time) *history.Entry {
	return &history.Entry{Format: history.MigratedFormat, Lineage: lineage, Kind: kind, Host: recorded(host),
		Path: recorded(path), Node: b.node(lineage), Created: time.Unix(max(at.Unix(), 0), 0).UTC(), Version: Release}
}

func recorded(text string) string { return cmp.Or(history.Printable(text), history.Unrecorded) }

// idOf returns the id of something that had only a name.
func idOf(name string) string {
	return uuid.NewSHA1(uuid.NameSpaceOID, []byte("zodbrepl "+name)).String()
}
