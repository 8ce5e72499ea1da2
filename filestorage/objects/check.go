package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Listed is the number of problems of each kind that a Report lists. It counts all.
const Listed = 1000

// Options say what Check examines besides pickles and references.
type Options struct {
	// HasBlob reports whether the file of a blob exists. nil: blobs are only counted.
	HasBlob func(filestorage.OID, filestorage.TID) (bool, error)
	// Foreign receives each strong reference into another database, and the object that has it. Optional.
	Foreign  func(from filestorage.OID, to Reference)
	Progress func(done, total int64) // bytes; optional
}

// Report is the result of Check.
type Report struct {
	Examined     int64 `json:"examined_object_count"`
	Unexamined   int64 `json:"unexamined_object_count"` // see ErrNotExamined
	References   int64 `json:"reference_count"`         // strong ones within the database
	Weak         int64 `json:"weak_reference_count"`    // not followed: their objects may be gone
	Foreign      int64 `json:"cross_database_reference_count"`
	Blobs        int64 `json:"blob_count"`
	Unreadable   int64 `json:"unreadable_object_count"`
	Missing      int64 `json:"missing_object_count"` // to which references lead, deleted ones too
	MissingBlobs int64 `json:"missing_blob_count"`
	// Problems has at most Listed of each kind.
	Problems []Problem `json:"object_problems"`

	// MissingOIDs has all objects that Missing counts, each with an object that refers to it in place of a position.
	MissingOIDs *filestorage.Index `json:"-"`
}

// ProblemKind says what is wrong with an object.
type ProblemKind string

// The kinds.
const (
	Unreadable  ProblemKind = "unreadable"
	Missing     ProblemKind = "missing" // an object refers to it; it has no record, or was deleted
	MissingBlob ProblemKind = "missing-blob"
)

// Problem is an object that ZODB cannot load.
type Problem struct {
	Kind    ProblemKind     `json:"object_problem_kind"`
	OID     filestorage.OID `json:"oid"`
	Class   string          `json:"class,omitempty"`
	TID     filestorage.TID `json:"tid,omitzero"` // of its current record
	Problem string          `json:"problem"`
	// Unconverted: it is Unreadable only because the file is of Python 3; see Parser.NeedsPython2.
	Unconverted bool `json:"-"`
	// Referrer is an object that refers to it; nil: none does.
	Referrer      *filestorage.OID `json:"referrer_oid,omitempty"`
	ReferrerClass string           `json:"referrer_class,omitempty"`
	// Whole is the newest recovery point at which the object was whole; 0: none is known. Check does not set it.
	Whole filestorage.TID `json:"whole_at_tid,omitzero"`
}

func (p Problem) String() string {
	text := describe(p.OID, p.Class) + ": " + p.Problem
	if p.Referrer != nil {
		text += "; " + describe(*p.Referrer, p.ReferrerClass) + " refers to it"
	}
	if p.Whole != 0 {
		text += fmt.Sprintf("; it was whole at %s (%s)", p.Whole, fault.Time(p.Whole.Time()))
	}
	return text
}

func describe(oid filestorage.OID, class string) string {
	if class == "" {
		return "oid " + oid.String()
	}
	return fmt.Sprintf("oid %s (%s)", oid, class)
}

// Check examines the current record of every object, as of the commit boundary end. The structure of the file must be
// sound: see filestorage.File.CheckFile. It takes 12 to 16 bytes of memory for each object. The error is that of
// reading, not of the problems.
func Check(ctx context.Context, f *filestorage.File, end int64, o Options) (Report, error) {
	s, err := Current(ctx, f, end)
	if err != nil {
		return Report{}, err
	}
	return s.Check(ctx, o)
}

// Check is the function Check for a State.
func (s *State) Check(ctx context.Context, o Options) (Report, error) {
	magic, err := s.file.Magic()
	if err != nil {
		return Report{}, err
	}
	c := &checker{Options: o, state: s, reader: reader{file: s.file}, isPython3: magic == "FS30",
		Report: Report{Problems: []Problem{}, MissingOIDs: &filestorage.Index{}}}
	for reached, plain := range s.sift(ctx, c.countPlain) {
		c.count(plain.Report)
		for _, pos := range plain.others {
			if err := c.object(pos); err != nil {
				return c.Report, err
			}
		}
		if err := c.passed(ctx, reached); err != nil {
			return c.Report, err
		}
	}
	err = cmp.Or(ctx.Err(), c.findReferrers(ctx), c.root())
	return c.Report, err
}

type checker struct {
	Report
	Options Options
	state   *State
	reader  reader

	isPython3 bool // only that opens the file
}

func (c *checker) passed(ctx context.Context, reached int64) error {
	if c.Options.Progress != nil {
		c.Options.Progress(reached, c.state.end)
	}
	return ctx.Err()
}

// count adds the counts of sound objects.
func (r *Report) count(more Report) {
	r.Examined, r.Blobs = r.Examined+more.Examined, r.Blobs+more.Blobs
	r.References, r.Weak, r.Foreign = r.References+more.References, r.Weak+more.Weak, r.Foreign+more.Foreign
}

// countPlain counts a record if it needs nothing else. It runs in several goroutines, and changes nothing of c.
func (c *checker) countPlain(p *Parser, data []byte, counts *Report) bool {
	class, found, follow, err := c.parse(p, data)
	if err != nil || follow || c.isUnconverted(p) || class.IsBlob() && c.Options.HasBlob != nil {
		return false
	}
	counts.count(found)
	return true
}

func (c *checker) isUnconverted(p *Parser) bool { return c.isPython3 && p.NeedsPython2() }

// parse counts a record and its references. follow: one of them must be reported.
func (c *checker) parse(p *Parser, data []byte) (class Class, found Report, follow bool, err error) {
	class, err = p.Parse(data, func(to Reference) {
		switch {
		case to.Weak:
			found.Weak++
		case to.Database != nil:
			found.Foreign++
			follow = follow || c.Options.Foreign != nil
		default:
			found.References++
			follow = follow || !c.state.Has(to.OID)
		}
	})
	if found.Examined = 1; class.IsBlob() {
		found.Blobs = 1
	}
	return class, found, follow, err
}

func (c *checker) object(pos int64) error {
	r, data, err := c.reader.read(pos)
	if err == errTooLarge {
		c.Unexamined++
		return nil
	} else if err != nil {
		return err
	}
	class, found, follow, err := c.parse(&c.reader.Parser, data)
	if errors.Is(err, ErrNotExamined) {
		c.Unexamined++
		return nil
	}
	if err != nil {
		c.Examined++
		c.add(&c.Unreadable, Problem{Kind: Unreadable, OID: r.OID, TID: r.TID, Class: class.String(),
			Problem: "cannot be unpickled: " + err.Error()})
		return nil
	}
	if c.isUnconverted(&c.reader.Parser) { // its references are real all the same
		c.add(&c.Unreadable, Problem{Kind: Unreadable, OID: r.OID, TID: r.TID, Class: class.String(),
			Unconverted: true, Problem: "cannot be unpickled by Python 3: it has a str of Python 2 that is not ASCII"})
	}
	if c.count(found); follow { // only now are its references known to be real
		c.follow(r, class.String(), data)
	} else if class.IsBlob() && c.Options.HasBlob != nil {
		return c.blob(r, class)
	}
	return nil
}

// follow reports the references of a readable record that lead nowhere, or into another database.
func (c *checker) follow(from filestorage.Record, class string, data []byte) {
	_, _ = c.reader.Parse(data, func(to Reference) { // it was parsed before
		switch _, known := c.MissingOIDs.Get(to.OID); {
		case to.Weak:
		case to.Database != nil && c.Options.Foreign != nil:
			c.Options.Foreign(from.OID, to)
		case to.Database == nil && !known && !c.state.Has(to.OID):
			problem := "is missing"
			if _, had := c.state.index.Get(to.OID); had {
				problem = "was deleted"
			}
			c.MissingOIDs.Set(to.OID, int64(from.OID))
			c.add(&c.Missing, Problem{Kind: Missing, OID: to.OID, Class: to.Class.String(), Problem: problem,
				Referrer: new(from.OID), ReferrerClass: class})
		}
	})
}

// root reports a missing root, to which nothing need refer. Only a packed file can lose it without other damage: any
// other has it in its first transaction, or is not used by a ZODB.DB.
func (c *checker) root() error {
	if _, isKnown := c.MissingOIDs.Get(0); isKnown || c.state.Has(0) || c.state.index.Len() == 0 {
		return nil
	}
	first, err := c.state.file.TransactionAt(filestorage.MagicSize)
	if err == nil && first.Status == filestorage.StatusPacked {
		c.MissingOIDs.Set(0, 0)
		c.add(&c.Missing, Problem{Kind: Missing, Problem: "is missing, and is the root of the database"})
	}
	return err
}

func (c *checker) blob(r filestorage.Record, class Class) error {
	has, err := c.Options.HasBlob(r.OID, r.TID)
	if err == nil && !has {
		c.add(&c.MissingBlobs, Problem{Kind: MissingBlob, OID: r.OID, TID: r.TID, Class: class.String(),
			Problem: fmt.Sprintf("its file of transaction %s is missing", r.TID)})
	}
	return err
}

func (c *checker) add(count *int64, p Problem) {
	if *count++; *count <= Listed {
		c.Problems = append(c.Problems, p)
	}
}

// findReferrers reads the objects again, if a problem has no referrer yet.
func (c *checker) findReferrers(ctx context.Context) error {
	wanted := map[filestorage.OID]*Problem{}
	for i, p := range c.Problems {
		if p.Referrer == nil {
			wanted[p.OID] = &c.Problems[i]
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	sought := maps.Clone(wanted) // which the loop changes
	isUnrelated := func(p *Parser, data []byte, _ *Report) bool {
		refers := false
		_, err := p.Parse(data, func(to Reference) { refers = refers || sought[to.OID] != nil })
		return err == nil && !refers
	}
	for reached, related := range c.state.sift(ctx, isUnrelated) {
		for _, pos := range related.others {
			r, data, err := c.reader.read(pos)
			if err == nil {
				c.refer(r.OID, data, wanted)
			} else if err != errTooLarge {
				return err
			}
		}
		if err := c.passed(ctx, reached); err != nil || len(wanted) == 0 {
			return err
		}
	}
	return ctx.Err()
}

// refer makes a readable record the referrer of the wanted problems that it refers to, and removes those.
func (c *checker) refer(from filestorage.OID, data []byte, wanted map[filestorage.OID]*Problem) {
	var found []Reference
	class, err := c.reader.Parse(data, func(to Reference) {
		isKnown := func(o Reference) bool { return o.OID == to.OID }
		if wanted[to.OID] != nil && !to.Weak && to.Database == nil && !slices.ContainsFunc(found, isKnown) {
			found = append(found, to)
		}
	})
	if err != nil {
		return
	}
	for _, to := range found {
		p := wanted[to.OID]
		if p.Referrer, p.ReferrerClass = new(from), class.String(); p.Class == "" {
			p.Class = to.Class.String()
		}
		delete(wanted, to.OID)
	}
}
