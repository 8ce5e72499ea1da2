package classes

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"zodbrepl/restore/browse/graph"
)

// Result is what a search has found.
type Result struct {
	Name
	// Total counts each record once, and Classes once for each class that it names.
	Total   Count   `json:"all_classes"`
	Classes []Count `json:"classes"`
	// Outside counts the records that name a class, but are not below the path.
	Outside int `json:"outside_record_count"`
	// Similar has some classes that a person may have meant, if no record of the database matches.
	Similar []string `json:"similar_classes"`
	Rows    []Row    `json:"uses"`
	// Unlisted counts the records that have no row.
	Unlisted int `json:"unlisted_record_count"`
}

// Search gathers the classes of all records while a Map is made.
type Search struct {
	name    Name
	within  *graph.Location
	problem func(error)

	scanners sync.Pool
	hasMatch atomic.Bool
	kinds    []kind
	listOf   []uint32 // for each object: noClass, notKept, or firstList plus the index of its classes in lists
	isInside []bool   // for each item and holder; nil: it is not known yet

	mu        sync.RWMutex // guards the fields below
	lists     []string     // each as scanner.matching has it
	numbers   map[string]uint32
	listBytes int
	similar   map[string]bool
}

// The values of Search.listOf.
const (
	noClass = iota
	notKept // the record must be read again
	firstList
)

// maxListBytes bounds the memory of Search.lists.
const maxListBytes = 8 << 20

// maxSimilar is how many similar classes a result has.
const maxSimilar = 10

// NewSearch returns a search in a view. within restricts it to an item and all below; nil: the whole database. problem
// gets each error that leaves the result incomplete, but for those of MapOptions.Unread.
func NewSearch(name Name, v graph.View, within *graph.Location, problem func(error)) *Search {
	s := &Search{name: name, within: within, problem: problem, numbers: map[string]uint32{},
		similar: map[string]bool{}}
	s.kinds = make([]kind, v.Slots())
	s.listOf = make([]uint32, v.Slots())
	s.scanners.New = func() any { return newScanner(name) }
	return s
}

// MapOptions returns the options of the Map for Finish.
func (s *Search) MapOptions() graph.MapOptions {
	return graph.MapOptions{Within: s.within, Each: s.note, Skipped: s.noteSkipped, Turn: s.turn}
}

// note runs in several goroutines.
func (s *Search) note(slot graph.Slot, r graph.Record) {
	if !r.IsRead() {
		return
	}
	s.kinds[slot] = kindOf(r)

	scanner := s.scanners.Get().(*scanner)
	defer s.scanners.Put(scanner)
	err := scanner.scan(r, !s.hasMatch.Load())
	switch {
	case err != nil: // Finish reports it
		s.listOf[slot] = notKept
	case len(scanner.matching) > 0:
		s.listOf[slot] = s.number(scanner.matching)
	}
	if len(scanner.similar) > 0 {
		s.noteSimilar(scanner.similar)
	}
}

func (s *Search) noteSkipped(m *graph.Map, slot graph.Slot) {
	r, err := m.Load(m.OID(slot))
	if err != nil {
		s.problem(err)
		return
	}
	s.note(slot, r)
}

// number returns the value of listOf for some classes. Most records have the same ones as many others.
func (s *Search) number(list []byte) uint32 {
	s.mu.RLock()
	n, isKnown := s.numbers[string(list)]
	s.mu.RUnlock()
	if isKnown {
		return n
	}

	s.hasMatch.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	const overhead = 150 // of a list in numbers, and of its counts
	if s.listBytes+len(list)+overhead > maxListBytes {
		return notKept
	}
	s.listBytes += len(list) + overhead

	kept := string(list)
	n = uint32(firstList + len(s.lists))
	s.lists = append(s.lists, kept)
	s.numbers[kept] = n
	return n
}

// noteSimilar keeps the first classes in alphabetical order, so that the result does not depend on the goroutines.
func (s *Search) noteSimilar(list []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, class := range splitList(string(list)) {
		s.similar[strings.Clone(class)] = true
		if len(s.similar) > maxSimilar {
			delete(s.similar, slices.Max(slices.Collect(maps.Keys(s.similar))))
		}
	}
}

// splitList returns each class of a list of a scanner once.
func splitList(list string) []string {
	var all []string
	for line := range strings.Lines(list) {
		all = append(all, graph.Text(strings.TrimSuffix(line, "\n")))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Finish counts and lists the uses. m must have been made with MapOptions.
func (s *Search) Finish(ctx context.Context, m *graph.Map) (Result, error) {
	result := Result{Name: s.name}
	if !slices.ContainsFunc(s.listOf, func(list uint32) bool { return list != noClass }) {
		result.Similar = slices.Sorted(maps.Keys(s.similar))
		return result, nil
	}

	if s.hasGarbage(m) {
		if err := m.ClaimGarbage(ctx); err != nil {
			return result, err
		}
	}
	zones := s.zones(m)
	listed, err := s.count(ctx, m, zones, &result)
	if err != nil {
		return result, err
	}

	l := lister{name: s.name, m: m, zones: zones, problem: s.problem}
	rows, records, err := l.list(ctx, listed)
	result.Rows = rows
	result.Unlisted = result.Total.Records - records
	return result, err
}

// hasGarbage reports whether an object that is not in use names a class.
func (s *Search) hasGarbage(m *graph.Map) bool {
	for slot, list := range s.listOf {
		if list != noClass && m.Roles[slot] == graph.Unclaimed {
			return true
		}
	}
	return false
}
