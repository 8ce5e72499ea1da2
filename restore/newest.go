package restore

import (
	"cmp"
	"context"
	"math"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/clientcache"
)

// Moments are what a person needs to choose a moment of a repository.
type Moments struct {
	Chains int
	// First and Last are the oldest and the newest moment, 0 if repozo alone has written the chains: only reading them
	// would tell.
	First, Last filestorage.TID
	// Newest are the last transactions, the newest first, without those of package clientcache.
	Newest []NewestTransaction
	// Hidden is why the repository may have later transactions that cannot be read; nil: it has none.
	Hidden error
}

// NewestTransaction is one of Moments.
type NewestTransaction struct {
	TID               filestorage.TID
	User, Description string
	// Unread is 0, or the number of transactions in an increment that was not read: this is the last of them, and User
	// and Description are unknown.
	Unread int64
}

// atLeast is how many raw bytes an increment counts as, because opening it takes time, too.
const atLeast = 1 << 20

// FindMoments returns what can be recovered from a repository, with the last n transactions. It reads the newest
// increments, as far as they are small: its cost does not depend on the size of the database. Recover finds the faults
// of the others. The error is that of Recover when the repository holds nothing or cannot be read.
func FindMoments(ctx context.Context, src backend.Source, n int) (Moments, error) {
	return findMoments(ctx, src, n, catalog.QuickRead)
}

// LastWork returns the newest transaction of a repository that is not one of package clientcache. It reads the
// increments back to that one, however large they are.
func LastWork(ctx context.Context, src backend.Source) (filestorage.TID, error) {
	m, err := findMoments(ctx, src, 1, math.MaxInt64)
	if err != nil {
		return 0, err
	}
	if m.Hidden != nil || len(m.Newest) == 0 {
		return 0, fault.New(fault.Gap, "the newest transaction of %s is not known", src).Because(m.Hidden).
			Keeping("nothing was written").Remedy("give its tid: --at before:TID")
	}
	return m.Newest[0].TID, nil
}

// findMoments reads increments of at most left raw bytes in all.
func findMoments(ctx context.Context, src backend.Source, n int, left int64) (m Moments, err error) {
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err == nil {
		err = c.Usable()
	}
	if err != nil {
		return m, err
	}
	hidden, err := c.Hidden(ctx)
	if err != nil {
		return m, err
	}
	if m.Chains = len(c.Chains); len(hidden) > 0 {
		m.Hidden = hidden[0]
	}
	for _, chain := range slices.Backward(c.Chains) {
		m.Last = max(m.Last, catalog.LoggedSpan(chain.Increments).Last)
		if first := catalog.FirstMoment(chain.Increments); first != 0 {
			m.First = min(cmp.Or(m.First, first), first)
		}
		if len(m.Newest) < n {
			if chain, err = c.Whole(ctx, chain); err != nil {
				return m, err
			}
		}
		for _, inc := range slices.Backward(chain.Increments) {
			if len(m.Newest) >= n {
				break
			}
			var last lastTransactions
			if size := max(inc.End-inc.Start, atLeast); size <= left {
				left -= size
				readonce.Expect(c.Source(), inc) // a recovery follows
				last, err = catalog.Fold(ctx, c.Repo, inc, catalog.PastDamage(lastOf(n)))
				if err != nil && !fault.IsDamage(err) {
					return m, err
				}
			}
			if d := inc.Entry; !last.isRead && d != nil && d.Data.Transactions > 0 {
				last.work = []NewestTransaction{{TID: d.Data.LastTID, Unread: d.Data.Transactions}}
			}
			isPackedAway := func(t NewestTransaction) bool {
				return inc.Entry != nil && t.TID < inc.Entry.Data.PackedTo
			}
			m.add(slices.DeleteFunc(last.work, isPackedAway))
		}
	}
	m.Newest = m.Newest[:min(n, len(m.Newest))]
	return m, nil
}

// add adds transactions. A full has again what the chain before it has.
func (m *Moments) add(more []NewestTransaction) {
	m.Newest = append(m.Newest, more...)
	slices.SortStableFunc(m.Newest, func(a, b NewestTransaction) int {
		return cmp.Or(cmp.Compare(b.TID, a.TID), cmp.Compare(a.Unread, b.Unread))
	})
	m.Newest = slices.CompactFunc(m.Newest, func(a, b NewestTransaction) bool { return a.TID == b.TID })
}

// lastTransactions are those at the end of an increment.
type lastTransactions struct {
	work   []NewestTransaction // without those of package clientcache
	isRead bool                // any transaction was read
}

// lastOf is the visitor of the last n transactions.
func lastOf(n int) catalog.Visitor[lastTransactions] {
	return func(scan *filestorage.Checker) func() lastTransactions {
		var last lastTransactions
		scan.OnMeta = func(user, description, _ []byte) error {
			last.isRead = true
			if string(description) == clientcache.Description {
				return nil
			}
			if len(last.work) == n {
				last.work = slices.Delete(last.work, 0, 1)
			}
			last.work = append(last.work,
				NewestTransaction{TID: scan.Extent().Last, User: string(user), Description: string(description)})
			return nil
		}
		return func() lastTransactions { return last }
	}
}
