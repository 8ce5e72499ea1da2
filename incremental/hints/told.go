package hints

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
)

// The stored map "told" has strings only. It holds the warnings that were given, and the fields that are listed here.
// Their keys and values are a stored format. A key must differ from the topic of every warning in the same file.

func (h *Own) facts() []fact {
	return []fact{
		text("asked-for-applied", &h.FailedSearch),
		text("compared-after", &h.TriedHealing),
		text("blobs", &h.unmoved.leftOut),
		text("missing blobs", &h.unmoved.unsaved),
		field("lost", &h.unmoved.lost, filestorage.ParseTID, filestorage.TID.String),
	}
}

func (h *Target) facts() []fact {
	return []fact{
		flag("patches", &h.WantsPatches),
		field("keep", &h.Keep, parseKeep, formatKeep),
		flag("whole copy", &h.IsWholeCopy),
		text("forwarded damage", &h.ForwardedDamage),
		field("forwarded damage of copies", &h.ForwardedCopyDamage, strconv.Atoi, strconv.Itoa),
		text("forwarded version", &h.ForwardedVersion),
		moment("exclusive", &h.ExclusiveProvenAt, time.RFC3339),
		text("another history", &h.OtherHistory),
		field("shipped-from", &h.SourceNoted, parseSourceNoted, formatSourceNoted),
		text("seen standbys", &h.SeenStandbys),
		field("found epoch", &h.Takeover, parseTakeover, formatTakeover),
		field("mount", &h.Disk, parseDisk, formatDisk),
		flag("was unmounted", &h.MayHaveTwin),
		field("epoch stored", &h.EpochStored, parseEpochStored, formatEpochStored),
		field("reaches of", &h.ReachesChecked, strconv.Atoi, strconv.Itoa),
	}
}

func (h *Shipped) facts() []fact {
	return []fact{moment("directory", &h.Modified, "2006-01-02 15:04:05.999999999 -0700 MST")}
}

func (h *Bridge) facts() []fact { return []fact{text("target", &h.Target)} }

func (h *Prune) facts() []fact {
	return []fact{byName("site record in ", &h.SiteRecords), byName("old versions of ", &h.OldVersions)}
}

func (h *storedNote) facts() []fact {
	return []fact{text("repository", &h.note.Repository), text("data", &h.note.Data), text("target", &h.note.Target)}
}

// fact converts one field of a hint from and to the map "told".
type fact struct {
	take func(told map[string]string) // moves the entry into the field
	put  func(told map[string]string) // adds the entry
}

// field is a fact with one key. The zero value has no entry. An entry that cannot be parsed stays in the map.
func field[T comparable](key string, p *T, parse func(string) (T, error), format func(T) string) fact {
	take := func(told map[string]string) {
		if value, err := parse(told[key]); told[key] != "" && err == nil {
			*p = value
			delete(told, key)
		}
	}
	put := func(told map[string]string) {
		var zero T
		if *p != zero {
			told[key] = format(*p)
		}
	}
	return fact{take, put}
}

func text[T ~string](key string, p *T) fact {
	return field(key, p, func(s string) (T, error) { return T(s), nil }, func(value T) string { return string(value) })
}

func flag(key string, p *bool) fact {
	return field(key, p, func(string) (bool, error) { return true, nil }, func(bool) string { return "yes" })
}

func moment(key string, p *time.Time, layout string) fact {
	parse := func(s string) (time.Time, error) { return time.Parse(layout, s) }
	return field(key, p, parse, func(at time.Time) string { return at.UTC().Format(layout) })
}

// byName is a fact with an entry for each name in a map. Its key is the prefix, then the name.
func byName[T ~string](prefix string, p *map[string]T) fact {
	take := func(told map[string]string) {
		*p = map[string]T{}
		for key, value := range told {
			if name, ok := strings.CutPrefix(key, prefix); ok {
				(*p)[name] = T(value)
				delete(told, key)
			}
		}
	}
	put := func(told map[string]string) {
		for name, value := range *p {
			told[prefix+name] = string(value)
		}
	}
	return fact{take, put}
}

// Keep options are stored as "?keep-last=3&keep-daily=7", or as "?" if the URL has none.
func formatKeep(k KeepOptions) string { return "?" + k.Query }

func parseKeep(s string) (KeepOptions, error) {
	query, ok := strings.CutPrefix(s, "?")
	if !ok {
		return KeepOptions{}, strconv.ErrSyntax
	}
	return KeepOptions{IsKnown: true, Query: query}, nil
}

// A SourceNoted is stored as "00002-0000000000/srv/Data.fs": the first entry of the epoch, then the path.
func formatSourceNoted(n SourceNoted) string { return history.Name{Epoch: n.Epoch}.String() + n.Data }

func parseSourceNoted(s string) (SourceNoted, error) {
	end := min(len(s), len(history.Name{Epoch: 1}.String()))
	first, err := history.ParseName(s[:end])
	return SourceNoted{Epoch: first.Epoch, Data: s[end:]}, err
}

// A Takeover is stored as "3:2": the epoch of the repository, then that of the target.
func formatTakeover(t Takeover) string { return fmt.Sprintf("%d:%d", t.Epoch, t.Found) }

func parseTakeover(s string) (t Takeover, err error) {
	_, err = fmt.Sscanf(s, "%d:%d", &t.Epoch, &t.Found)
	return t, err
}

// A Disk is stored as its Mount in JSON.
func formatDisk(d Disk) string {
	encoded, _ := json.Marshal(d.Mount) // it has only strings
	return string(encoded)
}

func parseDisk(s string) (Disk, error) {
	d := Disk{WasAsked: true}
	err := json.Unmarshal([]byte(s), &d.Mount)
	return d, err
}

// An EpochStored is stored as "2:2026-03-01T12:00:00.5Z".
func formatEpochStored(e EpochStored) string {
	return fmt.Sprintf("%d:%s", e.Epoch, e.At.UTC().Format(time.RFC3339Nano))
}

func parseEpochStored(s string) (e EpochStored, err error) {
	var at string
	if _, err := fmt.Sscanf(s, "%d:%s", &e.Epoch, &at); err != nil {
		return e, err
	}
	e.At, err = time.Parse(time.RFC3339Nano, at)
	return e, err
}
