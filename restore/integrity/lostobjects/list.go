package lostobjects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/sweep"
)

// Loss is the problem of an Object. Under its own name, the embedded struct would hide its field Problem.
type Loss = objects.Problem

// Object is a missing or unreadable object.
type Object struct {
	Loss
	// ReferrerDatabase is the configured database of the referrer; "": that of the object.
	ReferrerDatabase string `json:"referrer_storage,omitempty"`
	// Tree is the root of the BTree in which the object is a bucket or an inner node; nil: none is known.
	Tree *filestorage.OID `json:"tree_oid,omitempty"`
	// Copy has the whole state; "": Data.fs or the first repository has it.
	Copy string `json:"whole_in_copy,omitempty"`
	// OtherClass is the class of another object that a backup has under this oid.
	OtherClass string `json:"other_class,omitempty"`
	// IsAccepted reports that the references to the object fail neither a drill (see Accept) nor verify.
	IsAccepted bool `json:"accepted,omitempty"`
}

func (o Object) String() string {
	p := o.Loss
	if o.ReferrerDatabase != "" {
		p.Problem += fmt.Sprintf("; oid %s of the database %s refers to it", p.Referrer, o.ReferrerDatabase)
		p.Referrer = nil
	}

	text := p.String()
	if o.Copy != "" {
		text += " in " + o.Copy
	}
	if o.OtherClass != "" && o.Whole == 0 {
		text += "; its oid was also given to a " + o.OtherClass
	}
	return text
}

// Options are those of Examine.
type Options struct {
	// Foreign are the missing objects to which other databases refer.
	Foreign  []Object
	Progress func(done, total int64) // bytes; optional
}

// List is the result of Examine.
type List struct {
	Objects []*Object // all of them, sorted by oid
	// Unconverted counts the records of Python 2 that Python 3 cannot read. They are not among Objects.
	Unconverted int64
	// Dangling has the missing objects to which the database itself refers; see objects.Report.MissingOIDs.
	Dangling *filestorage.Index
	End      int64 // the commit boundary that was examined
}

// Examine lists the lost objects as of the last commit of a Data.fs. It returns nil if the structure of the file is
// damaged. A server may be writing.
func Examine(ctx context.Context, f *filestorage.File, o Options) (*List, error) {
	structure, index, err := f.CheckCurrent(ctx, o.Progress)
	if index == nil && structure.IsDamaged() {
		return nil, ctx.Err()
	} else if index == nil {
		return nil, err
	}

	report, err := objects.StateOf(f, structure.End, index).Check(ctx, objects.Options{Progress: o.Progress})
	if err != nil {
		return nil, err
	}
	list := &List{Dangling: report.MissingOIDs, End: structure.End}
	if report.Missing+report.Unreadable == 0 && len(o.Foreign) == 0 {
		return list, nil
	}

	// The report lists only the first problems, and knows nothing of BTrees.
	l := &lister{file: f, index: index, missing: report.MissingOIDs, found: map[filestorage.OID]*Object{}}
	for _, p := range report.Problems {
		if !p.Unconverted {
			l.add(Object{Loss: p})
		}
	}
	if err := l.readAll(ctx, structure.End, o.Progress); err != nil {
		return nil, err
	}
	for _, object := range o.Foreign {
		l.add(object)
	}

	list.Unconverted = report.Unreadable
	for _, oid := range slices.Sorted(maps.Keys(l.found)) {
		object := l.found[oid]
		object.Tree = l.trees.rootAbove(oid)
		list.Objects = append(list.Objects, object)
		if object.Kind == objects.Unreadable {
			list.Unconverted--
		}
	}
	return list, nil
}

// lister reads the current record of every object.
type lister struct {
	file    *filestorage.File
	index   *filestorage.Index // the position of a deleted object is 0
	missing *filestorage.Index

	found map[filestorage.OID]*Object
	trees trees
}

// span collects the facts of neighbouring records, in one goroutine.
type span struct {
	parser objects.Parser
	lost   []Object
	nodes  []innerNode
	left   []int64 // the positions of records that a sweep does not read
}

func (l *lister) add(object Object) {
	if l.found[object.OID] == nil {
		l.found[object.OID] = &object
	}
}

func (l *lister) positions(yield func(uint32, int64) bool) {
	for _, pos := range l.index.All() {
		if pos != 0 && !yield(0, pos) {
			return
		}
	}
}

func (l *lister) readAll(ctx context.Context, end int64, progress func(done, total int64)) error {
	for reached, s := range sweep.Run(ctx, l.file, end, l.positions, l.readSpan) {
		for _, pos := range s.left {
			if err := l.readAlone(s, pos); err != nil {
				return err
			}
		}

		for _, object := range s.lost {
			l.add(object)
		}
		for _, node := range s.nodes {
			l.trees.add(node)
		}
		if progress != nil {
			progress(reached, end)
		}
	}
	return ctx.Err()
}

func (l *lister) readSpan(records iter.Seq[sweep.Record]) *span {
	s := &span{}
	for r := range records {
		if r.Data == nil {
			s.left = append(s.left, r.Pos)
		} else {
			l.parse(s, r.Record, r.Data)
		}
	}
	return s
}

// readAlone reads a record that is large, or whose data is in an earlier record.
func (l *lister) readAlone(s *span, pos int64) error {
	r, err := l.file.RecordAt(pos)
	if err != nil {
		return err
	}
	holder, _, err := l.file.Resolve(r)
	if err != nil || holder.DataLen > objects.MaxRecord {
		return err
	}

	_, data, err := l.file.ReadRecord(holder.Pos, nil)
	if err == nil {
		l.parse(s, r, data)
	}
	return err
}

// parse adds the facts of a record to a span. It changes nothing of l.
func (l *lister) parse(s *span, r filestorage.Record, data []byte) {
	var missing []objects.Problem
	endsWithBucket := false
	class, err := s.parser.Parse(data, func(to objects.Reference) {
		endsWithBucket = isBucket(to.Class)
		if _, isMissing := l.missing.Get(to.OID); isMissing && !to.Weak && to.Database == nil {
			missing = append(missing, objects.Problem{Kind: objects.Missing, OID: to.OID, Class: to.Class.String()})
		}
	})
	if errors.Is(err, objects.ErrNotExamined) {
		return
	}
	if err != nil {
		s.lost = append(s.lost, Object{Loss: objects.Problem{Kind: objects.Unreadable, OID: r.OID, TID: r.TID,
			Class: class.String(), Problem: "cannot be unpickled: " + err.Error()}})
		return
	}

	for _, p := range missing {
		if _, hasRecord := l.index.Get(p.OID); hasRecord {
			p.Problem = "was deleted"
		}
		p.Problem = cmp.Or(p.Problem, "is missing")
		p.Referrer = new(r.OID)
		p.ReferrerClass = class.String()
		s.lost = append(s.lost, Object{Loss: p})
	}

	if endsWithBucket && !isBucket(class) {
		if children := childrenIn(&s.parser, data); children != nil {
			s.nodes = append(s.nodes, innerNode{r.OID, children})
		}
	}
}
