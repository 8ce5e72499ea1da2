package legacy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// found is a manifest of a listing.
type found struct {
	stamp stamp
	*manifest
	err error // why there is no manifest
}

// derived is an entry that the old files stand for, or why it cannot be made.
type derived struct {
	doc  []byte
	list string // the list of blobs that it names
	err  error

	isIncrement bool
}

// derivation makes the log of a repository from its manifests and notices.
type derivation struct {
	src     fmt.Stringer
	lineage string
	entries map[history.Name]derived
	epochs  map[int]branch           // that are known to have begun
	last    map[int]history.Record   // the newest entry of each
	byStamp map[stamp]history.Record // the increments
	// broken is why a manifest has no entry that is later than the newest increment; nil: there is none.
	broken error
}

// derive returns the entries of a repository by their names. manifests are in the order of their stamps.
func derive(src fmt.Stringer, manifests []found, n notices) *derivation {
	d := &derivation{src: src, entries: make(map[history.Name]derived), epochs: make(map[int]branch),
		last: make(map[int]history.Record), byStamp: make(map[stamp]history.Record)}
	newest, epoch := branch{}, 1
	for _, f := range manifests {
		if f.err == nil && f.Epoch >= epoch {
			d.lineage, newest, epoch = f.Lineage, f.Promotions, f.Epoch
		}
	}
	if d.lineage == "" { // no manifest can be read
		d.entries[beginName] = derived{err: manifests[0].err}
		return d
	}
	d.begin(newest)
	for _, f := range manifests {
		if err := d.addIncrement(f); f.manifest == nil || f.Epoch == epoch {
			d.broken = cmp.Or(d.broken, err)
			if err == nil {
				d.broken = nil
			}
		}
	}
	for _, o := range n.offers {
		d.addOffer(o, n.offers)
	}
	d.addPromotions(n)
	return d
}

// add adds an entry unless its name is taken.
func (d *derivation) add(e *history.Entry) (history.Record, error) {
	if _, taken := d.entries[e.Name]; taken {
		return history.Record{}, fmt.Errorf("another increment is entry %s", e.Name)
	}
	doc, err := e.Encode()
	if err != nil {
		return history.Record{}, err
	}
	r, made := history.Record{Entry: e, SHA256: history.HashOf(doc)}, derived{doc: doc, isIncrement: e.Data != nil}
	if e.Data != nil && e.Data.Blobs != nil {
		made.list = e.Data.Blobs.File
	}
	if last := d.last[e.Epoch]; last.Entry == nil || last.Number < e.Number {
		d.last[e.Epoch] = r
	}
	d.entries[e.Name] = made
	return r, nil
}

// begin adds the entries that begin the epochs of a branch. Of two promotions to one epoch, the first stays.
func (d *derivation) begin(b branch) {
	for i := range len(b) + 1 {
		if _, known := d.epochs[b[:i].epoch()]; known || !b[:i].isKnown() {
			continue
		}
		d.epochs[b[:i].epoch()] = b[:i]
		_, _ = d.add(b[:i].zero(d.lineage)) // the lineage and the branch are valid
	}
}

// addIncrement adds the entry of a manifest, or returns why it has none. Its increment is then read like one of
// repozo. Only a second master in one epoch is a damaged entry: a person must decide.
func (d *derivation) addIncrement(f found) error {
	if f.err != nil {
		return f.err
	}
	d.begin(f.Promotions)
	if !f.isUnbranched() && f.Promotions.node(d.lineage) != d.epochs[f.Epoch].node(d.lineage) {
		err := fault.New(fault.Corrupt, "%s: two hosts were promoted to epoch %d, and both have written there", d.src,
			f.Epoch).Remedy("decide which host is the master, then move the other one's files to another directory; "+
			"%s is of host %s", f.File, recorded(f.Host))
		d.entries[history.Name{Epoch: f.Epoch, Number: history.MaxNumber}] = derived{err: err}
		return err
	}
	r, err := d.increment(f.manifest)
	if err != nil {
		return damaged(d.src, f.stamp, err)
	}
	d.byStamp[f.stamp] = r
	return nil
}

// BeforeFull returns what a full with a stamp of that time follows, in an epoch. No log has that entry.
func BeforeFull(epoch int, stamp time.Time) history.Ref {
	return history.Ref{Name: history.Name{Epoch: epoch, Number: history.NumberAt(stamp) - 1},
		SHA256: history.HashOf([]byte("zodbrepl: a migrated chain begins"))}
}

func (d *derivation) increment(m *manifest) (history.Record, error) {
	e := m.Promotions.entry(m.Lineage, m.Kind, m.Host, m.Source.Path, m.Created)
	e.Version = recorded(m.Version)
	e.Data = &history.Data{File: m.File, Codec: m.Codec, Start: m.Start, FirstTID: m.FirstTID,
		Boundary:     history.Boundary{Position: m.End, LastTID: m.LastTID, EndHash: m.Tail.SHA256},
		Transactions: m.Transactions, PackedTo: m.PackedTo, MD5: m.MD5, StoredSize: m.StoredSize,
		StoredSHA256: m.StoredSHA256, Blobs: m.list}
	if m.Source.Inode != 0 {
		e.Data.Source = &history.Source{Device: m.Source.Device, Inode: m.Source.Inode}
	}
	if m.Kind == history.Full {
		follow(e, BeforeFull(m.Epoch, m.Stamp.time()))
		e.Data.Chain, e.Data.Reason = e.Name, history.Printable(m.Reason)
		e.Data.Sum(nil)
		return d.add(e)
	}
	before, ok := d.byStamp[m.Previous]
	switch {
	case !ok:
		return history.Record{}, fmt.Errorf("it continues %.40s, whose manifest is missing or damaged", m.Previous)
	case before.Epoch > m.Epoch, before.Epoch < m.Epoch && m.isUnbranched(), before.Data.Position != m.Start:
		return history.Record{}, errors.New("it does not continue the increment that it names")
	case before.Epoch < m.Epoch:
		follow(e, m.Promotions.zero(d.lineage).Ref())
	default:
		follow(e, before.Ref())
	}
	e.Data.Chain = before.Data.Chain
	e.Data.Sum(before.Data)
	return d.add(e)
}

func follow(e *history.Entry, previous history.Ref) { e.Name, e.Previous = previous.Next(), &previous }

// addOffer adds an offer that is open or was taken. Its acceptance is that of no standby: the master may still
// withdraw it by renaming the file, so only a standby of its own release can take it.
func (d *derivation) addOffer(o offer, all []offer) {
	isDecided := func(other offer) bool { return other.isTaken && other.Stamp == o.Stamp }
	if o.Lineage != d.lineage || !o.isTaken && slices.ContainsFunc(all, isDecided) {
		return
	}
	own, p := o.Promotions[:len(o.Promotions)-1], o.Promotions[len(o.Promotions)-1]
	if d.begin(own); o.isTaken {
		defer d.begin(o.Promotions)
	}
	last := d.last[own.epoch()]
	if last.Entry == nil || last.Number > 0 && last.Entry != d.byStamp[o.Stamp].Entry {
		return // the epoch went on, or its last increment is not here
	}
	if last.Number == 0 && (o.isTaken || last.Promotion == nil || last.Promotion.NewestStamp != string(o.Stamp)) {
		return
	}
	e := own.entry(d.lineage, history.Offered, o.Host, o.Data, o.Created)
	e.Offer = &history.Offer{Successor: idOf(o.Successor), SuccessorHost: recorded(p.Host), Acceptance: idOf(p.ID),
		Target: recorded(o.Place)}
	follow(e, last.Ref())
	if r, err := d.add(e); err == nil && o.isTaken {
		e = o.Promotions.entry(d.lineage, history.Taken, p.Host, "", p.Time)
		e.Promotion = &history.Promotion{ID: p.ID}
		follow(e, r.Ref())
		_, _ = d.add(e) // the promotion tells the same
	}
}

// addPromotions adds what the fence and the answers tell of later epochs, in which nothing was backed up here.
func (d *derivation) addPromotions(n notices) {
	var known []promotion
	if n.fence.Lineage == d.lineage && n.fence.Promotion != nil {
		known = append(known, *n.fence.Promotion)
	}
	for _, a := range n.answers {
		if a.Lineage == d.lineage {
			known = append(known, a.Promotion)
		}
	}
	slices.SortStableFunc(known, func(a, b promotion) int { return a.Epoch - b.Epoch })
	for _, p := range known {
		// Its entry names the epoch of the increment that it follows, which must not be guessed.
		r, isJoined := d.byStamp[p.Stamp]
		isJoined = isJoined && r.Data.Position == p.Position && r.Data.LastTID == p.LastTID
		b := branch{p}
		if isJoined {
			b = append(slices.Clip(d.epochs[r.Epoch]), p)
		}
		if b.validate(p.Epoch) == nil && (isJoined || p.Epoch == 2) {
			d.begin(b)
		}
	}
	newest := slices.Max(slices.Collect(maps.Keys(d.last)))
	if seen := n.highest(d.lineage); seen.Epoch > newest && !d.last[newest].Kind.Closes() {
		_, _ = d.add(closedByFence(d.last[newest].Entry, seen))
	}
}

// closedByFence returns the entry that ends an epoch after its head, for a promotion of which only the fence is known.
func closedByFence(head *history.Entry, f fence) *history.Entry {
	e := branch{}.entry(head.Lineage, history.Closed, "", "", f.Seen)
	e.Node, e.Promotion = head.Node, &history.Promotion{ID: idOf(fenceName)}
	follow(e, head.Ref())
	return e
}
