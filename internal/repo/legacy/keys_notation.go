package legacy

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/filestorage"
)

// The notation of ResultKeys, and the conversions of its values. A conversion returns nil for an absent value.

// copiedKeys returns a key for each word of the lists: old=today, or a name that has not changed.
func copiedKeys(lists ...string) (keys []ResultKey) {
	for word := range strings.FieldsSeq(strings.Join(lists, " ")) {
		old, today, _ := strings.Cut(word, "=")
		keys = append(keys, ResultKey{Name: old, From: cmp.Or(today, old)})
	}
	return keys
}

// keysIn adds keys to a value that has kept its name.
func keysIn(name string, keys ...[]ResultKey) []ResultKey {
	return []ResultKey{{Name: name, Inside: joinKeys(keys...)}}
}

// renamedKey makes a value with only the given keys from today's.
func renamedKey(old, today string, keys ...[]ResultKey) []ResultKey {
	return []ResultKey{{Name: old, From: today, Inside: joinKeys(keys...)}}
}

func joinKeys(keys ...[]ResultKey) []ResultKey { return slices.Concat(keys...) }

func jsonTrue([]byte) []byte { return []byte("true") }

func jsonIndexPath(data []byte) []byte { return slices.Concat(data[:len(data)-1], []byte(`.index"`)) }

// jsonHashedBytes returns the number of bytes that the end hash at a position covers.
func jsonHashedBytes(position []byte) []byte {
	n, err := strconv.ParseInt(string(position), 10, 64)
	if err != nil {
		return nil
	}
	return strconv.AppendInt(nil, min(n, 64<<10), 10)
}

// jsonStamps returns the stamps of a list of file names.
func jsonStamps(files []byte) []byte {
	var names []string
	if json.Unmarshal(files, &names) != nil {
		return nil
	}
	for i := range names {
		names[i], _, _ = strings.Cut(names[i], ".")
	}
	stamps, _ := json.Marshal(names) // strings have no error
	return stamps
}

func jsonTimeOfTID(text []byte) []byte {
	var tid filestorage.TID
	if json.Unmarshal(text, &tid) != nil || tid == 0 {
		return nil
	}
	at, _ := tid.Time().MarshalJSON() // nil for a year after 9999, which RFC 3339 does not have
	return at
}
