package timeline

import (
	"context"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Pack is a pack of Data.fs. Its own time is recorded nowhere.
type Pack struct {
	Found time.Time       // when the full backup after it was made
	To    filestorage.TID // the last transaction that it has touched
}

// Packs returns the packs that the full backups show, the oldest first.
func (t *Timeline) Packs() (packs []Pack) {
	var before filestorage.TID
	for _, c := range t.chains {
		if full := c[0]; full.Entry != nil {
			if full.packed > before {
				packs = append(packs, Pack{full.Entry.Created, full.packed})
			}
			before = full.packed
		}
	}
	return packs
}

// Promotion is the beginning of an epoch.
type Promotion struct {
	At    time.Time
	Host  string
	Epoch int
	Had   filestorage.TID // the last transaction of the promoted node
}

// Promotions returns those that led to the present, the oldest first. An entry that cannot be read is left out: it is
// among the problems of the repository's chains.
func (t *Timeline) Promotions(ctx context.Context) (promotions []Promotion) {
	epoch := 0
	for _, name := range t.past.Listing.Entries {
		if name.Epoch == epoch || !t.past.Timeline.Has(name) {
			continue
		}
		epoch = name.Epoch
		if e, err := t.repo.Log().Read(ctx, name); err == nil && e.Kind == history.Promoted {
			promotions = append(promotions, Promotion{e.Created, e.Host, e.Epoch, e.Promotion.Boundary.LastTID})
		}
	}
	return promotions
}

// Has reports whether a named moment can be recovered. One that a failover has lost cannot, although its time can.
func (t *Timeline) Has(m repository.NamedMoment, promotions []Promotion) bool {
	r, _ := t.At(m.TID)
	return r.Kind.Recoverable() &&
		!slices.ContainsFunc(promotions, func(p Promotion) bool { return p.Epoch > m.Epoch && p.Had < m.TID })
}
