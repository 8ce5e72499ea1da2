package catalog

import (
	"context"
	"slices"
	"time"

	"zodbrepl/filestorage"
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
			if full.Packed > before {
				packs = append(packs, Pack{full.Entry.Created, full.Packed})
			}
			before = full.Packed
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
	entries, _ := t.catalog.promotions(ctx)
	for _, e := range entries {
		promotions = append(promotions, Promotion{e.Created, e.Host, e.Epoch, forkOf(e)})
	}
	return promotions
}

// Has reports whether a named moment can be recovered. One that a failover has lost cannot, although its time can.
func (t *Timeline) Has(m repository.NamedMoment, promotions []Promotion) bool {
	r, _ := t.At(m.TID)
	return r.Kind.Recoverable() &&
		!slices.ContainsFunc(promotions, func(p Promotion) bool { return p.Epoch > m.Epoch && p.Had < m.TID })
}
