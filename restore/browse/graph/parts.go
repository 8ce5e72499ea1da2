package graph

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// An item consists of its record and of its parts: all objects that only it owns, such as buckets, annotations, lists
// and the holders of texts and of members. A Map finds the owner of each object, because it reads all of them. Parts
// reads only those of one item, and takes an object for another's if
//
//   - it is the root, or a member of the item;
//   - its __parent__ is neither the item nor a part;
//   - it has a UID, and no __parent__.
//
// Without Zope, an object of the application may be another's and not say so. Unless its __parent__ shows that it is
// owned, only its record and its blobs are parts.

// Parts finds the parts of one item. Their records count for the last record of its walk.
type Parts struct {
	walk     *Walk
	isZope   bool
	isHashed bool
	limit    int
	left     int                      // how many more records may be read
	isOwn    map[filestorage.OID]bool // false: it is another's, or is yet to be read
	shares   map[filestorage.OID]*Share
}

// Share is the parts to which one reference of an item leads.
type Share struct {
	OIDs   []filestorage.OID  // breadth first, without the holders of members
	Sum    uint64             // differs in a view in which any of them has changed
	Newest filestorage.Record // position 0: there is no part
	// IsCut reports that there may be more parts: a limit was reached, or their owner is not known.
	IsCut bool
	// Unread is the first error about a part, and IsFirstUnread reports that the reference itself leads to that.
	Unread        error
	IsFirstUnread bool
}

// maxDirect is how many records Parts reads besides those of four whole shares.
const maxDirect = 1000

// Parts begins with the holders of the members of an item. It follows at most limit references in each Share.
func (w *Walk) Parts(item Value, isZope bool, limit int) *Parts {
	p := &Parts{walk: w, isZope: isZope, limit: limit, left: maxDirect + 4*limit,
		isOwn: map[filestorage.OID]bool{0: false}, shares: map[filestorage.OID]*Share{}}
	p.isOwn[item.in.OID] = true
	p.isHashed = item.isHashed()

	members, holders := item.members(!isZope)
	for _, m := range members {
		p.isNew(m.OID)
	}
	var others [][]filestorage.OID
	for _, oid := range holders {
		others = append(others, p.readHolders(p.share(oid), oid))
	}
	for i, oid := range holders { // only now are all members known
		p.follow(p.shares[oid], others[i], p.limit)
	}
	return p
}

// Of returns the parts to which a reference leads, but for those of earlier calls.
func (p *Parts) Of(oid filestorage.OID) *Share { return p.of(oid, p.limit) }

// First is Of for only the object to which the reference leads.
func (p *Parts) First(oid filestorage.OID) *Share { return p.of(oid, 0) }

func (p *Parts) of(oid filestorage.OID, limit int) *Share {
	if s := p.shares[oid]; s != nil {
		return s
	}
	s := p.share(oid)
	p.follow(s, []filestorage.OID{oid}, limit+1)
	return s
}

// Sum returns that of the Share of a reference, 0 if that was not asked for.
func (p *Parts) Sum(oid filestorage.OID) uint64 {
	if s := p.shares[oid]; s != nil {
		return s.Sum
	}
	return 0
}

func (p *Parts) share(oid filestorage.OID) *Share {
	p.shares[oid] = cmp.Or(p.shares[oid], &Share{})
	return p.shares[oid]
}

// isNew reports whether an object is met for the first time.
func (p *Parts) isNew(oid filestorage.OID) bool {
	_, wasMet := p.isOwn[oid]
	if !wasMet {
		p.isOwn[oid] = false
	}
	return !wasMet
}

// readHolders adds a holder and those below it, and returns the objects in them that are no members.
func (p *Parts) readHolders(s *Share, first filestorage.OID) (others []filestorage.OID) {
	marked := 0
	for todo, count := []filestorage.OID{first}, 0; len(todo) > 0; todo = todo[1:] {
		if !p.isNew(todo[0]) {
			continue
		}
		if count > p.limit || p.left == 0 {
			s.IsCut = true
			return nil // they may be holders too
		}
		count++

		l := p.read(s, todo[0], true)
		if l == nil {
			continue
		}
		p.add(s, l)
		todo, others = append(todo, l.holders...), append(others, l.others...)
		for _, member := range l.members[:min(len(l.members), p.limit-marked)] { // those of a huge folder have UIDs
			p.isNew(member)
			marked++
		}
	}
	return others
}

// follow adds at most limit objects: some first ones, and those to which they lead.
func (p *Parts) follow(s *Share, first []filestorage.OID, limit int) {
	type step struct {
		oid        filestorage.OID
		needsABlob bool
	}
	var todo []step
	enqueue := func(oids []filestorage.OID, needsABlob bool) {
		for _, oid := range oids {
			if _, wasMet := p.isOwn[oid]; wasMet {
				continue
			}
			if len(todo) == limit {
				s.IsCut = true
				return
			}
			p.isNew(oid)
			todo = append(todo, step{oid, needsABlob})
		}
	}

	enqueue(first, false)
	for next := 0; next < len(todo); next++ {
		if p.left == 0 {
			s.IsCut = true
			return
		}
		l := p.read(s, todo[next].oid, false)
		switch {
		case l == nil || l.hasParent && !p.isOwn[l.parent] || !l.hasParent && l.hasUID:
		case todo[next].needsABlob && !l.isBlob && !l.hasParent:
			s.IsCut = true
		default:
			p.add(s, l)
			s.OIDs = append(s.OIDs, l.OID)
			enqueue(l.others, !p.isZope && !l.isGeneric && !l.hasParent)
		}
	}
}

// read returns nil for a record that cannot be read.
func (p *Parts) read(s *Share, oid filestorage.OID, isHolder bool) *leads {
	p.left--
	l, err := p.walk.leadsOf(leadsKey{oid, isHolder, isHolder && p.isHashed})
	if err != nil && s.Unread == nil {
		s.Unread, s.IsFirstUnread = err, s.Newest.Pos == 0
	}
	return l
}

func (p *Parts) add(s *Share, l *leads) {
	p.isOwn[l.OID] = true
	s.Sum += mix(uint64(l.OID), l.revision)
	if l.Pos > s.Newest.Pos {
		s.Newest = l.Record
	}
	p.walk.count(l.Record)
}

// leads is what Parts needs of a record.
type leads struct {
	filestorage.Record
	members, holders []filestorage.OID // of a holder
	others           []filestorage.OID // all other strong references
	parent           filestorage.OID
	hasParent        bool
	hasUID, isBlob   bool
	isGeneric        bool   // its class is one of ZODB's
	revision         uint64 // differs after a change of the object
	end              int64  // of the last view that is known to have the record
}

type leadsKey struct {
	oid      filestorage.OID
	isHolder bool
	isHashed bool // it is a holder of a hashed folder
}

// cachedLeads bounds the memory of the leads that a store keeps, in bytes.
const cachedLeads = 16 << 20

// leadsOf reads an object. A history asks for the same ones in ever earlier views, so it continues where it was.
func (w *Walk) leadsOf(key leadsKey) (*leads, error) {
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	pos := current
	if l := w.leads[key]; l != nil && w.end <= l.end {
		if l.Pos < w.end {
			return l, nil
		}
		pos = l.Pos
	}

	r, err := w.load(key.oid, pos)
	if err == nil && !r.Exists {
		err = missing(key.oid)
	}
	if err != nil {
		return nil, err
	}
	l, err := w.parseLeads(r, key)
	if err != nil {
		return nil, err
	}

	w.leadBytes += 250 + 8*len(r.References)
	if w.leads == nil || w.leadBytes > cachedLeads {
		w.leads, w.leadBytes = map[leadsKey]*leads{}, 0
	}
	w.leads[key] = l
	return l, nil
}

// relationClass is the class of Plone's relations. Each edit stores them again, so only a new target is a change.
const relationClass = "z3c.relationfield.relation.RelationValue"

var (
	genericPackages = []string{"BTrees", "persistent", "Persistence", "ZODB"}
	// chunkClasses have a piece of a file, and lead to the next. All pieces are written at once.
	chunkClasses = []string{"OFS.Image.Pdata", "plone.namedfile.file.FileChunk"}
)

// isGeneric reports whether a dotted name is in one of ZODB's packages.
func isGeneric(name string) bool {
	first, _, _ := strings.Cut(name, ".")
	return slices.Contains(genericPackages, first)
}

// HasGenericClass reports whether the class of a record is one of ZODB's, such as a BTree or a persistent mapping.
func (r Record) HasGenericClass() bool {
	first, _, _ := bytes.Cut(r.Class.Module, []byte("."))
	return isGeneric(string(first))
}

func (v View) parseLeads(r Record, key leadsKey) (*leads, error) {
	class := r.Class.String()
	l := &leads{Record: r.Record, isBlob: r.Class.IsBlob(), end: v.end}
	l.revision = uint64(r.TID)
	l.isGeneric = isGeneric(class)
	if slices.Contains(chunkClasses, class) {
		return l, nil
	}

	var x Value
	mayBeAnothers := bytes.Contains(r.pickles, []byte("__parent__")) || mayHaveUID(r.pickles)
	if mayBeAnothers || key.isHolder && len(r.References) > 0 {
		n, err := v.outline(r)
		if err != nil {
			return nil, err
		}
		x = n.whole()
	}
	parent, _ := x.Item("__parent__")
	l.parent, l.hasParent = parent.Strong()
	l.hasUID = x.Text(uidAttributes...) != ""
	if target, ok := x.Item("to_id"); ok && class == relationClass {
		l.revision = (&Digester{Refer: func(Reference) uint64 { return 0 }}).Digest(target)
	}

	isListed := map[filestorage.OID]bool{}
	if key.isHolder && x.in != nil {
		var members []Member
		members, l.holders = x.members(false)
		if key.isHashed {
			members, l.holders = v.separateLevels(members, l.holders)
		}
		for _, m := range members {
			l.members, isListed[m.OID] = append(l.members, m.OID), true
		}
	}
	for _, to := range r.References {
		if to.IsStrong() && !isListed[to.OID] && (!l.hasParent || to.OID != l.parent) {
			l.others = append(l.others, to.OID)
		}
	}
	return l, nil
}

// Has reports whether an object is the item, or one of the parts that were found so far.
func (p *Parts) Has(oid filestorage.OID) bool { return p.isOwn[oid] }
