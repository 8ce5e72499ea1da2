package classes

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
)

// scanner finds the classes of one record after another. It is for one goroutine.
type scanner struct {
	name Name
	// matching and similar have the classes of the last record, each with a line feed after it. similar leaves out
	// most of those that an earlier record had.
	matching, similar []byte
	wasSimilar        map[string]bool

	foldedName, foldedLast []byte
	isClassName            bool // the last part of the name begins with a capital letter
	class, folded          []byte
}

func newScanner(name Name) *scanner {
	last := name.Text[strings.LastIndexByte(name.Text, '.')+1:]
	return &scanner{name: name, foldedName: fold(nil, []byte(name.Text)), foldedLast: fold(nil, []byte(last)),
		isClassName: last[0] >= 'A' && last[0] <= 'Z', wasSimilar: map[string]bool{}}
}

// errExtension is the error about a record whose classes only the site's Python knows.
var errExtension = fmt.Errorf("%w: it names a class by a code of copyreg's extension registry", objects.ErrNotExamined)

// scan finds the matching classes of a record that could be read, and if asked those with a similar name.
func (s *scanner) scan(r graph.Record, wantsSimilar bool) (err error) {
	s.matching = s.matching[:0]
	s.similar = s.similar[:0]
	for class := range r.Classes {
		if class.Module == nil {
			err = fault.New(nil, "cannot read the object with oid %s", r.OID).Because(errExtension)
		}
		s.class = append(append(append(s.class[:0], class.Module...), '.'), class.Name...)
		s.add(s.class, wantsSimilar)
	}
	if r.Class.Name != nil || err != nil {
		return err
	}

	// Its own class may be two strings of protocol 0, which only an outline unescapes.
	contents, err := r.Contents()
	s.add([]byte(contents.Class), wantsSimilar)
	return err
}

func (s *scanner) add(class []byte, wantsSimilar bool) {
	if s.name.matches(class) {
		s.matching = appendClass(s.matching, class)
		return
	}
	if !wantsSimilar || !s.isSimilar(class) || s.wasSimilar[string(class)] {
		return
	}

	const maxRemembered = 1000
	s.similar = appendClass(s.similar, class)
	if len(s.wasSimilar) < maxRemembered && len(class) <= maxClass {
		s.wasSimilar[string(class)] = true
	}
}

// isSimilar reports whether a person may have meant a class: its dotted name contains the name in any letter case, or
// it has the same name in another module. Code often imports a class from a package that does not define it.
func (s *scanner) isSimilar(class []byte) bool {
	s.folded = fold(s.folded, class)
	if bytes.Contains(s.folded, s.foldedName) {
		return true
	}
	return s.isClassName && bytes.Equal(s.folded[bytes.LastIndexByte(class, '.')+1:], s.foldedLast)
}

// maxClass bounds the name of a class in a result, in bytes.
const maxClass = 300

// appendClass appends a class as a result has it, and a line feed.
func appendClass(list, class []byte) []byte {
	if len(class) > maxClass || bytes.IndexByte(class, '\n') >= 0 {
		return append(append(list, shown(string(class))...), '\n')
	}
	return append(append(list, class...), '\n')
}

// shown returns a class in one line, and only the beginning of a long one.
func shown(class string) string {
	line := bytes.ReplaceAll([]byte(class[:min(len(class), maxClass)]), []byte("\n"), []byte(" "))
	if len(class) > maxClass {
		return string(bytes.ToValidUTF8(line, nil)) + "..."
	}
	return string(line)
}

// fold copies text into a buffer with the bit set that makes a letter of ASCII lower case. Texts that differ only in
// the case of such letters become equal.
func fold(buffer, text []byte) []byte {
	const bits = 0x2020202020202020
	folded := append(buffer[:0], text...)

	rest := folded
	for ; len(rest) >= 8; rest = rest[8:] {
		binary.LittleEndian.PutUint64(rest, binary.LittleEndian.Uint64(rest)|bits)
	}
	for i := range rest {
		rest[i] |= 0x20
	}
	return folded
}
