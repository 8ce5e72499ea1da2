package auditstate

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

const endsExt = "ends"

// Ends are the last entries of the old chains of a copy and the first ones of its epochs, by their paths, as this host
// first saw them. Once the chain after one is pruned, no entry has its hash any more, and a changed digit would leave
// it valid.
type Ends map[string]End

// End is one of them.
type End struct {
	Entry, Data history.Hash
	Created     int64
	Changed     history.Hash // of its damaged form, if Changes or the other copies tell of it
	Guess       string       `json:",omitempty"` // see Change
}

func endOf(e *history.Entry, sum history.Hash) End {
	id := []byte(e.Lineage)
	if e.Data != nil {
		id = fmt.Append(nil, e.Data.File, e.Data.StoredSHA256)
	} else if e.Promotion != nil {
		id = []byte(e.Promotion.ID)
	}
	return End{Entry: sum, Data: history.HashOf(id), Created: e.Created.UnixNano()}
}

// alters reports whether e is a damaged form of was. An entry of the same name is that of another history unless it
// has the same data or id, or the same time.
func (e End) alters(was End) bool {
	return was != End{} && e.Entry != was.Entry &&
		(was.Data == e.Data || was.Created == e.Created || was.Changed == e.Entry)
}

// Ends returns those that SaveEnds has recorded.
func (o Of) Ends(ctx context.Context) Ends {
	known := Ends{}
	_ = Load(ctx, o.Repository, o.File(ctx, endsExt), &known)
	return known
}

// SaveEnds replaces them.
func (o Of) SaveEnds(ctx context.Context, ends Ends) error {
	return Save(ctx, o.Repository, o.File(ctx, endsExt), ends)
}

// IsAltered reports whether an entry has changed since this host saw it.
func (known Ends) IsAltered(e *history.Entry) bool {
	return endOf(e, e.Ref().SHA256).alters(known[e.Name.Path()])
}

// Preferring returns the ends with the knowledge that one form of an entry is good, and another damaged.
func (known Ends) Preferring(good, bad history.Record, isGuess bool) Ends {
	end := endOf(good.Entry, good.SHA256)
	if end.Changed = bad.SHA256; isGuess {
		end.Guess = fmt.Sprintf("it has %s where another copy has %s", strings.Join(Differences(bad, good), ", "),
			strings.Join(Differences(good, bad), ", "))
	}
	known[good.Name.Path()] = end
	return known
}

// Differences returns the members of an entry, as they are written, that its twin has with other values.
func Differences(e, twin history.Record) (members []string) {
	others := strings.Split(string(twin.Bytes), "\n")
	for i, line := range strings.Split(string(e.Bytes), "\n") {
		if i >= len(others) || line != others[i] {
			members = append(members, strings.Trim(line, " ,"))
		}
	}
	return members
}

// Certain returns those that are no guesses.
func (known Ends) Certain() Ends {
	certain := maps.Clone(known)
	maps.DeleteFunc(certain, func(_ string, e End) bool { return e.Guess != "" })
	return certain
}

// Damaged returns the known damaged forms.
func (known Ends) Damaged() (all []history.Ref) {
	for file, end := range known {
		if name, err := history.ParseName(path.Base(file)); err == nil && end.Changed != (history.Hash{}) {
			all = append(all, history.Ref{Name: name, SHA256: end.Changed})
		}
	}
	return all
}

// Compare returns the ends that a copy has now, and those that have changed. These stay as they were known.
func (known Ends) Compare(ctx context.Context, log *history.Log, past *repository.Past) (ends Ends, changes Changes) {
	seen, ends := map[history.Name]End{}, Ends{}
	chains := repository.ByChain(past.Increments)
	for _, chain := range chains[:max(len(chains)-1, 0)] {
		e := chain[len(chain)-1].Entry
		seen[e.Name] = endOf(e.Entry, e.SHA256)
	}
	zeros, _ := log.Zeros(ctx, past.Head) // past has the problems
	for _, e := range zeros {
		if _, isKnown := known[e.Name.Path()]; isKnown || !e.IsMigrated() { // it has no time
			seen[e.Name] = endOf(e, e.Ref().SHA256)
		}
	}
	for _, damaged := range known.Damaged() {
		if e, err := log.Read(ctx, damaged.Name); err == nil && !past.Listing.Removed(e.Name) {
			seen[e.Name] = endOf(e.Entry, e.SHA256)
		}
	}
	for _, e := range slices.SortedFunc(maps.Keys(seen), history.Name.Compare) {
		name, is := e.Path(), seen[e]
		_, isVouched := slices.BinarySearchFunc(past.Listing.Entries, e.Next(), history.Name.Compare)
		if was := known[name]; is.alters(was) && !isVouched {
			changes = append(changes,
				Change{Ref: history.Ref{Name: e, SHA256: was.Entry}, Found: is.Entry, Guess: was.Guess})
			is = was
		} else if is.Entry == was.Entry {
			is.Changed, is.Guess = was.Changed, was.Guess
		}
		ends[name] = is
	}
	return ends, changes
}
