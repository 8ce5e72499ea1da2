package repository

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/strictjson"
)

// The names of a repository are a set of files that only grows:
//
//	names/<id>           a nameFile; the id is the SHA-256 of its bytes
//	names/<id>.dropped   empty: that name is no longer in force
//
// No file is replaced or removed, and no two hosts create different bytes under one file name. So the union of two
// copies is right in any order, and a drop always wins.
const (
	// NameFormat is the format of the files in names/.
	NameFormat = 1

	droppedExt = ".dropped"
	nameJobs   = 16 // files that are read or created at once: each takes a round trip
)

// NamedMoment is a recovery point to which an operator has given a name.
type NamedMoment struct {
	Name string          `json:"name"`
	TID  filestorage.TID `json:"tid"` // the last transaction of the moment
	// Lineage and Epoch are those of the log when the name was given. After a failover, they tell whether the
	// transaction is part of the history.
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	// Chain was the newest when the name was given, and has the transaction. GiveName sets it.
	Chain   Stamp     `json:"chain,omitempty"`
	Host    string    `json:"host"`
	Created time.Time `json:"created_at"`
	// ID identifies this use of the name in every copy of the repository. WriteName and ReadNames set it.
	ID string `json:"-"`
}

type nameFile struct {
	Format int `json:"format"`
	NamedMoment
	// Nonce gives a name that is dropped and given again a new id, and keeps the text from being guessed from the id.
	Nonce string `json:"nonce"`
}

// File returns the path of the name's file in a repository.
func (m NamedMoment) File() string { return namePath(m.ID) }

func namePath(file string) string { return layout.NamesDir + "/" + file }

// WriteName adds a name to the repository in p, and returns it with its ID. The caller checks that the name is free,
// and that the repository has the moment.
func WriteName(ctx context.Context, p backend.Place, m NamedMoment) (_ NamedMoment, err error) {
	if m.Name, err = ParseMomentName(m.Name); err != nil {
		return m, err
	}
	if m.TID == 0 {
		return m, fmt.Errorf("the name %q has no transaction", m.Name)
	}
	m.Host, m.Created = history.Printable(m.Host), m.Created.UTC().Truncate(time.Second)
	b, err := json.MarshalIndent(nameFile{Format: NameFormat, NamedMoment: m, Nonce: rand.Text()}, "", "  ")
	if err != nil {
		return m, err
	}
	b = append(b, '\n')
	m.ID = history.HashOf(b).String()
	return m, p.Create(ctx, namePath(m.ID), b)
}

// DropName ends the name with that ID in the repository in p, for good. The file of the name need not be readable.
func DropName(ctx context.Context, p backend.Place, id string) error {
	if !isNameID(id) {
		return fmt.Errorf("%q is not the id of a name", id)
	}
	err := p.Create(ctx, namePath(id+droppedExt), nil)
	if !fault.MayBeFull(err) {
		return err
	}

	// The name may keep the chains that fill the disk, and an encrypted mark needs space. The file of the name gives
	// up its own. After a crash, this copy has neither file, and the other copies decide whether the name is in force.
	if p.Remove(ctx, namePath(id)) != nil {
		return err
	}
	return p.Create(ctx, namePath(id+droppedExt), nil)
}

func isNameID(s string) bool {
	var h history.Hash
	return h.UnmarshalText([]byte(s)) == nil && h.String() == s
}

// NameIDs is what a listing shows of the names of a repository. Both lists are sorted.
type NameIDs struct{ InForce, Dropped []string }

// ListNames lists the names of a repository without reading one.
func ListNames(ctx context.Context, src backend.Source) (ids NameIDs, err error) {
	entries, err := dirlimit.ListIfAny(ctx, src, layout.NamesDir)
	for _, e := range entries {
		switch id, dropped := strings.CutSuffix(e.Name(), droppedExt); {
		case !isNameID(id):
		case dropped:
			ids.Dropped = append(ids.Dropped, id)
		default:
			ids.InForce = append(ids.InForce, id)
		}
	}
	ids.InForce = slices.DeleteFunc(ids.InForce, ids.isDropped)
	return ids, err
}

// Has reports whether the repository knows of a name, in force or dropped.
func (ids NameIDs) Has(id string) bool {
	_, found := slices.BinarySearch(ids.InForce, id)
	return found || ids.isDropped(id)
}

func (ids NameIDs) isDropped(id string) bool {
	_, found := slices.BinarySearch(ids.Dropped, id)
	return found
}

// NamesChanged returns when a name of a local repository was last given or dropped, or the zero time. It is cheap
// enough to poll.
func NamesChanged(dir backend.Dir) time.Time {
	fi, err := os.Stat(dir.Path(layout.NamesDir))
	if err != nil {
		return time.Time{}
	}
	return fi.ModTime()
}

// ReadNames returns the names that are in force in a repository, the oldest moment first. If a name cannot be read, it
// returns an error together with the others.
func ReadNames(ctx context.Context, src backend.Source) ([]NamedMoment, error) {
	names, problems, err := CheckNames(ctx, src)
	if err == nil && len(problems) > 0 {
		err = problems[0].Err
	}
	return names, err
}

// CheckNames is ReadNames with a problem for each file that is damaged or has a later format.
func CheckNames(ctx context.Context, src backend.Source) (names []NamedMoment, problems []Problem, err error) {
	ids, err := ListNames(ctx, src)
	if err != nil {
		return nil, nil, err
	}
	read, errs := make([]NamedMoment, len(ids.InForce)), make([]error, len(ids.InForce))
	var g errgroup.Group
	g.SetLimit(nameJobs)
	for i, id := range ids.InForce {
		g.Go(func() error {
			read[i], _, errs[i] = readName(ctx, src, id)
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	for i, e := range errs {
		switch {
		case e == nil:
			names = append(names, read[i])
		case errors.Is(e, fault.Corrupt):
			problems = append(problems, Problem{File: namePath(ids.InForce[i]), Err: e})
		case err == nil:
			err = fault.New(nil, "cannot read the names in %s", src).Because(e)
		}
	}
	slices.SortStableFunc(names, func(a, b NamedMoment) int {
		return cmp.Or(cmp.Compare(a.TID, b.TID), a.Created.Compare(b.Created), cmp.Compare(a.Name, b.Name))
	})
	return names, problems, err
}

// readName returns a name and the bytes of its file.
func readName(ctx context.Context, src backend.Source, id string) (NamedMoment, []byte, error) {
	b, err := backend.ReadSmall(ctx, src, namePath(id), backend.MaxCreate)
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return NamedMoment{}, nil, err
	}
	where := fault.Path(src, namePath(id))
	var f nameFile
	switch format := strictjson.Format(b); {
	case err != nil:
	case history.HashOf(b).String() != id:
		err = errors.New("its SHA-256 is not its file name")
	case format > NameFormat:
		return NamedMoment{}, nil, fault.Later(fault.Corrupt, where+": a name", format, NameFormat)
	case strictjson.DecodeKnown(b, &f) != nil, format != NameFormat, f.TID == 0, f.Name == "",
		strings.ContainsFunc(f.Name+f.Host, unicode.IsControl):
		err = errors.New("it does not name a moment")
	}
	if err != nil {
		return NamedMoment{}, nil, fault.New(fault.Corrupt, "the name in %s is damaged", where).Because(err).
			Remedy("%s\nif no copy has the file, give up the name: %s", fault.FromCopy(src.String()),
				fault.Run("prune", "-r", src, "--drop-name", id))
	}
	f.ID = id
	return f.NamedMoment, b, nil
}
