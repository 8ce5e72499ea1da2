package legacy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"zodbrepl/incremental/history"
)

// found is a manifest of a listing.
type found struct {
	stamp  stamp
	isFull bool // by the name of its increment
	*manifest
	err error // why there is no manifest
}

// derived is an entry that the old files stand for, or why it cannot be made.
type derived struct {
	doc  []byte
	list string // the list of blobs that it names
	err  error
}

// derivation makes the log of a repository from its manifests and notices.
type derivation struct {
	src     fmt.Stringer
	lineage string
	entries map[history.Name]derived
	epochs  map[int]branch           // that are known to have begun
	last    map[int]history.Record   // the newest entry of each
	byStamp map[stamp]history.Record // the increments
	damaged []history.Name
}

// derive returns the entries of a repository by their names. manifests are in the order of their stamps.
func derive(src fmt.Stringer, manifests []found, n notices) *derivation {
	d := &derivation{src: src, entries: make(map[history.Name]derived), epochs: make(map[int]branch),
		last: make(map[int]history.Record), byStamp: make(map[stamp]history.Record)}
	var newest branch
	for _, f := range manifests {
		if f.err == nil && f.Epoch >= newest.epoch() {
			d.lineage, newest = f.Lineage, f.Promotions
		}
	}
	if d.lineage == "" { // no manifest can be read
		d.entries[history.Name{Epoch: 1}] = derived{err: manifests[0].err}
		return d
	}
	d.begin(newest)
	at := history.Name{Epoch: 1}
	for _, f := range manifests {
		at = d.addIncrement(f, at)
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
	r, made := history.Record{Entry: e, SHA256: history.HashOf(doc)}, derived{doc: doc}
	if e.Data != nil && e.Data.Blobs != nil {
		made.list = e.Data.Blobs.File
	}
	d.entries[e.Name], d.last[e.Epoch] = made, r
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

// addIncrement adds the entry of a manifest and returns its name. One that cannot be made is a damaged entry where it
// would be; before is the name of the entry for the manifest before.
func (d *derivation) addIncrement(f found, before history.Name) history.Name {
	name, err := before.Next(), f.err
	if err == nil {
		d.begin(f.Promotions)
		if name.Epoch != f.Epoch {
			name = d.last[f.Epoch].Next()
		}
		var r history.Record
		if r, err = d.increment(f.manifest); err == nil {
			if d.byStamp[f.stamp] = r; r.Kind == history.Full {
				d.forgetDamage(r.Name)
			}
			return r.Name
		}
		err = damaged(d.src, f.stamp, err)
	}
	if f.isFull {
		name.Number = history.NumberAt(f.stamp.time())
	}
	if _, taken := d.entries[name]; !taken {
		d.entries[name], d.damaged = derived{err: err}, append(d.damaged, name)
	}
	return name
}

// forgetDamage removes the damaged entries before a full. They hide nothing newer, and the .dat of their chain lists
// their increments.
func (d *derivation) forgetDamage(full history.Name) {
	d.damaged = slices.DeleteFunc(d.damaged, func(n history.Name) bool {
		if n.Compare(full) < 0 {
			delete(d.entries, n)
		}
		return n.Compare(full) < 0
	})
}

// beforeFull stands for the hash of the entry before a full, which no log has.
var beforeFull = history.HashOf([]byte("zodbrepl: a migrated chain begins"))

func (d *derivation) increment(m *manifest) (history.Record, error) {
	if m.Promotions.node(d.lineage) != d.epochs[m.Epoch].node(d.lineage) {
		return history.Record{}, fmt.Errorf("two hosts were promoted to epoch %d, and both have written here", m.Epoch)
	}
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
		follow(e, history.Ref{Name: history.Name{Epoch: m.Epoch, Number: history.NumberAt(m.Stamp.time()) - 1},
			SHA256: beforeFull})
		e.Data.Chain, e.Data.Reason = e.Name, history.Printable(m.Reason)
		e.Data.Sum(nil)
		return d.add(e)
	}
	before, ok := d.byStamp[m.Previous]
	switch {
	case !ok:
		return history.Record{}, fmt.Errorf("it continues %.40s, whose manifest is missing or damaged", m.Previous)
	case before.Epoch > m.Epoch || before.Data.Position != m.Start:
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
	seen := fence{}
	if n.fence.Lineage == d.lineage {
		if seen = n.fence; seen.Promotion != nil {
			known = append(known, *seen.Promotion)
		}
	}
	for _, a := range n.answers {
		if a.Lineage == d.lineage && a.Epoch > 1 {
			if known = append(known, a.Promotion); a.Epoch > seen.Epoch {
				seen = fence{Epoch: a.Epoch, Seen: a.Updated}
			}
		}
	}
	slices.SortStableFunc(known, func(a, b promotion) int { return a.Epoch - b.Epoch })
	for _, p := range known {
		b := append(slices.Clip(d.newest()), p)
		// Otherwise it may follow a promotion that is not known here, and its entry would be a wrong one.
		_, isJoined := d.byStamp[p.Stamp]
		if b.validate(p.Epoch) == nil && (isJoined || p.Epoch == d.newest().epoch()+1) {
			d.begin(b)
		}
	}
	b := d.newest()
	if last := d.last[b.epoch()]; seen.Epoch > b.epoch() && last.Entry != nil {
		e := b.entry(d.lineage, history.Closed, "", "", seen.Seen)
		e.Promotion = &history.Promotion{ID: idOf(fenceName)}
		follow(e, last.Ref())
		_, _ = d.add(e) // if the name is taken, it is that of a damaged entry, which stops a master too
	}
}

// newest returns the branch of the newest epoch.
func (d *derivation) newest() branch {
	return d.epochs[slices.Max(slices.Collect(maps.Keys(d.epochs)))]
}

// isFullName reports whether a file is a full with that stamp.
func isFullName(name string, s stamp) bool { return strings.HasPrefix(name, string(s)+".fs") }
