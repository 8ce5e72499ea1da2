package diskusage

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// The ways to group the space.
const (
	ByPath  = "path"
	ByClass = "class"
	ByUser  = "user"
)

// Space is the bytes of some records with their headers and their blobs.
type Space struct {
	Name    string `json:"name"`
	Size    int64  `json:"size_bytes"` // the sum of the next three
	Current int64  `json:"current_bytes"`
	Old     int64  `json:"old_bytes"`     // earlier revisions of objects that are in use
	Garbage int64  `json:"garbage_bytes"` // all revisions of objects to which no references lead from the root
	Blobs   int64  `json:"blob_bytes"`
	Records int64  `json:"record_count"`
	Data    int64  `json:"data_bytes"` // without headers and blobs
}

func (s *Space) add(o Space) {
	s.Size, s.Current, s.Old, s.Garbage = s.Size+o.Size, s.Current+o.Current, s.Old+o.Old, s.Garbage+o.Garbage
	s.Blobs, s.Records, s.Data = s.Blobs+o.Blobs, s.Records+o.Records, s.Data+o.Data
}

// Result is the result of Measure.
type Result struct {
	browse.Answer
	By    string          `json:"grouped_by"`
	Since filestorage.TID `json:"since_tid,omitzero"`
	Total Space           `json:"total"`
	// Groups are the largest ones. That of a path includes all below it.
	Groups     []Space `json:"groups"`
	GroupCount int     `json:"group_count"`
	// Freed is what a pack up to the moment would remove of the total; nil: it is not known.
	Freed *int64 `json:"freed_bytes,omitempty"`
	// Unsized counts the blobs whose size is not known, and which count as empty.
	Unsized int64 `json:"unsized_blob_count"`
	// Leftovers are not in the total. They are known only for all of a Data.fs as it is now.
	Leftovers []Leftover `json:"leftovers,omitempty"`
}

// maxGroups is how many classes or users are told apart.
const maxGroups = 100_000

// Measure returns what takes the space below a path, in at most top groups. The headers of transactions count only for
// the whole database.
func Measure(ctx context.Context, r browse.Request, by string, top int) (Result, error) {
	r.UsesIndex = !r.IsExact
	u, err := measure(ctx, r, by, top)
	if errors.Is(err, errIndexFile) {
		r.UsesIndex = false
		return measure(ctx, r, by, top)
	}
	return u, err
}

var errIndexFile = errors.New("the index file may be damaged")

func measure(ctx context.Context, r browse.Request, by string, top int) (Result, error) {
	u := &usage{Result: Result{By: by, Since: r.Since}, numbers: map[string]uint32{}}
	u.search = browse.NewSearch(r, &u.Answer)
	err := u.search.Once(ctx, func(f *timeline.File, found *graph.Found) error {
		isFromFile := f.Reindex != nil
		f.Reindex = nil
		err := u.mark(ctx, f, u.search.WithPath(ctx, found))
		isAllOfData := u.isBelow == nil && r.Since == 0 && f.Chain == "" && timeline.SavedAt(r.Data) == nil
		hasLeftovers := isAllOfData && !r.IsExact
		if hasLeftovers && r.Blobs != "" {
			listing, stop := context.WithCancel(ctx)
			defer stop()
			u.blobFiles = startListing(listing, filepath.Clean(r.Blobs))
		}

		if err == nil && by == ByPath {
			err = u.byPath(ctx, top)
		} else if err == nil {
			err = u.byName(ctx, top)
		}
		if isFromFile && (err != nil || u.Worst() != nil || u.isUnindexed) {
			return errIndexFile
		}
		if err == nil && r.Since != 0 {
			var packed filestorage.TID
			if packed, err = f.PackedTo(ctx, r.Since); packed != 0 {
				u.Warn("up to %s, only what a pack has kept is counted", browse.TIDText(packed))
			}
		}
		if err == nil && hasLeftovers {
			u.findLeftovers(ctx)
		}
		if u.Worst() != nil {
			u.Warn("some of the garbage may be in use, through objects that cannot be read")
		} else {
			u.Freed = new(u.Total.Old + u.Total.Garbage)
		}
		return err
	})
	if u.Total.Name = u.Name(); u.Unsized > 0 {
		u.AddProblem("", fault.New(nil, "the sizes leave out %s that cannot be found", fault.Count(u.Unsized, "blob")).
			Remedy("give the blob directory with --blobs"))
	}
	return u.Result, err
}

type usage struct {
	Result
	search  *browse.Search
	file    *timeline.File
	m       *graph.Map
	top     graph.Slot
	isZope  bool
	isBelow []bool // nil: all objects count
	isBlob  []bool
	named   []blob.ID // the blobs that the last scan has counted
	sizes   []int64   // of those
	// blobFiles returns the files of the blob directory. It is set if there is one, and leftovers are looked for.
	blobFiles func() ([]blobFile, error)
	// isUnindexed: the scan has met a record that is later than all which the index has of its object.
	isUnindexed bool
	// group has for each object its number in Groups, unless the groups are users.
	group     []uint32
	numbers   map[string]uint32
	numbering sync.RWMutex // guards numbers and Groups while the Map is made
	// undone has the record that holds the data of each object whose current record only points back at it.
	undone filestorage.Index
}

// number returns that of the group with a name.
func (u *usage) number(name []byte) uint32 {
	n, ok := u.numbers[string(name)]
	if !ok && len(u.Groups) > maxGroups {
		return maxGroups
	} else if !ok {
		if n = uint32(len(u.Groups)); n == maxGroups {
			name = []byte("(others)")
		}
		u.numbers[string(name)], u.Groups = n, append(u.Groups, Space{Name: cmp.Or(browse.MetaText(name), "(none)")})
	}
	return n
}

// mark finds what is in use, where it belongs, and its class.
func (u *usage) mark(ctx context.Context, f *timeline.File, found *graph.Found) (err error) {
	if err := found.View.Rewind(ctx); err != nil {
		return err
	}
	isWhole, n := found.Path == "/" || found.OID == 0, found.View.Slots()
	if u.file, u.isBlob = f, make([]bool, n); u.By == ByClass {
		u.group = make([]uint32, n)
		u.number([]byte("(transaction headers)"))
	}
	o := graph.MapOptions{NoItems: isWhole && u.By != ByPath, Each: u.classify}
	o.Skipped = func(m *graph.Map, s graph.Slot) {
		r, _ := m.LastState(m.OID(s)) // garbage need not be readable
		u.classify(s, r)
	}
	u.isZope = found.IsZope
	if u.By == ByPath {
		u.WarnOfUnlisted(ctx, found.View, found.Path, found.OID, found.IsZope)
	}
	if !isWhole {
		o.Within = &found.Location
	}
	if u.m, err = u.search.MakeMap(ctx, found.View, o); err != nil {
		return err
	}
	if !o.NoItems {
		err = u.m.ClaimGarbage(ctx)
	}
	if u.top = u.m.Slot(0); !isWhole {
		u.top = u.m.Slot(found.OID)
		u.isBelow = u.m.Below(u.top)
	}
	return err
}

// classify notes what the current record says about an object. It runs in several goroutines.
func (u *usage) classify(s graph.Slot, r graph.Record) {
	u.isBlob[s] = r.Class.IsBlob()
	if u.By == ByClass {
		u.group[s] = u.numberOfClass(r.Class)
	}
	if r.DataLen == 0 { // only the main goroutine gets such a record
		holder, _, _ := u.file.File().Resolve(r.Record) // Load has done the same
		u.undone.Set(r.OID, holder.Pos)
	}
}

func (u *usage) numberOfClass(c objects.Class) uint32 {
	name := append(make([]byte, 0, browse.MaxMeta), c.Module...)
	name = append(append(name, '.'), c.Name...)
	if len(name) == 1 {
		name = append(name[:0], "(unreadable)"...)
	}
	name = name[:min(len(name), browse.MaxMeta)]

	u.numbering.RLock()
	n, isKnown := u.numbers[string(name)]
	u.numbering.RUnlock()
	if isKnown {
		return n
	}
	u.numbering.Lock()
	defer u.numbering.Unlock()
	return u.number(slices.Clone(name))
}

func (u *usage) byName(ctx context.Context, top int) error {
	err := u.scan(ctx, func(s graph.Slot, user uint32, space Space) {
		if u.Total.add(space); u.By == ByUser {
			u.Groups[user].add(space)
		} else {
			u.Groups[u.group[s]].add(space)
		}
	})
	u.Groups = slices.DeleteFunc(u.Groups, func(g Space) bool { return g.Size == 0 })
	slices.SortFunc(u.Groups, func(a, b Space) int {
		return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(a.Name, b.Name))
	})
	u.GroupCount, u.Groups = len(u.Groups), u.Groups[:min(len(u.Groups), top)]
	for _, g := range u.Groups {
		if u.By == ByUser {
			u.AddLogin(g.Name, nil)
		}
	}
	return err
}
