package objects

import (
	"context"
	"errors"
	"fmt"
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
	c := &checker{Options: o, state: s, Report: Report{Problems: []Problem{}, MissingOIDs: &filestorage.Index{}}}
	if err := s.each(ctx, o.Progress, c.object); err != nil {
		return c.Report, err
	}
	err := c.findReferrers(ctx)
	return c.Report, err
}

type checker struct {
	Report
	Options Options
	state   *State
	parser  Parser
}

func (c *checker) object(r filestorage.Record, data []byte, skipped error) error {
	class, err := Class{}, skipped
	var found Report
	dangles := false
	if err == nil {
		class, err = c.parser.Parse(data, func(to Reference) {
			switch {
			case to.Weak:
				found.Weak++
			case to.Database != nil:
				found.Foreign++
			default:
				found.References++
				dangles = dangles || !c.state.Has(to.OID)
			}
		})
	}
	if errors.Is(err, ErrNotExamined) {
		c.Unexamined++
		return nil
	}
	if c.Examined++; err != nil {
		c.add(&c.Unreadable, Problem{Kind: Unreadable, OID: r.OID, TID: r.TID, Class: class.String(),
			Problem: "cannot be unpickled: " + err.Error()})
		return nil
	}
	c.References, c.Weak, c.Foreign = c.References+found.References, c.Weak+found.Weak, c.Foreign+found.Foreign
	if dangles || found.Foreign > 0 && c.Options.Foreign != nil { // only now are its references known to be real
		c.follow(r, class.String(), data)
	} else if class.IsBlob() {
		return c.blob(r, class)
	}
	return nil
}

// follow reports the references of a readable record that lead nowhere, or into another database.
func (c *checker) follow(from filestorage.Record, class string, data []byte) {
	_, _ = c.parser.Parse(data, func(to Reference) { // it was parsed before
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

func (c *checker) blob(r filestorage.Record, class Class) error {
	if c.Blobs++; c.Options.HasBlob == nil {
		return nil
	}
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
	return c.state.each(ctx, c.Options.Progress, func(r filestorage.Record, data []byte, _ error) error {
		var found []Reference
		class, err := c.parser.Parse(data, func(to Reference) {
			isKnown := func(o Reference) bool { return o.OID == to.OID }
			if wanted[to.OID] != nil && !to.Weak && to.Database == nil && !slices.ContainsFunc(found, isKnown) {
				found = append(found, to)
			}
		})
		for _, to := range found {
			if p := wanted[to.OID]; err == nil {
				if p.Referrer, p.ReferrerClass = new(r.OID), class.String(); p.Class == "" {
					p.Class = to.Class.String()
				}
				delete(wanted, to.OID)
			}
		}
		return nil
	})
}
