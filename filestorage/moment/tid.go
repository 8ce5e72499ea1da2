package moment

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"zodbrepl/filestorage"
)

var (
	// fsdump prints "tid=" before it, and a ConflictError its time after it.
	fullHex  = pattern(`(?:tid=)?(?:0x)?([0-9a-f]{16})L?(?: (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}))?`)
	shortHex = pattern(`0x([0-9a-f]+)L?|([0-9a-f]{15})`)
	decimal  = pattern(`([1-9]\d{16,19})L?`)
	// The first byte of a tid or an oid is always escaped. A shell may have removed the quotes, or the backslashes.
	pythonBytes = pattern(`b?['"]?\\x0.*`)
	noBackslash = pattern(`b?['"]?x0[0-9].{7,}`)
	// ZODB's undoLog has the base64 of a tid as its id, and Zope's undo form the base64 of that.
	undoID   = pattern(`b?['"]?([a-z0-9+/]{11}=)['"]?`)
	undoForm = pattern(`[a-z0-9+/]{16}`)
)

// ParseTID parses the forms of a tid alone. If s resembles one, the error is of kind Usage and has a next step.
func ParseTID(s string) (filestorage.TID, error) {
	tid, err := parseTID(s)
	if err != nil && !errors.Is(err, errNoForm) {
		err = explain(s, err)
	}
	return tid, err
}

// parseTID returns errNoForm if s does not resemble a tid.
func parseTID(untrimmed string) (filestorage.TID, error) {
	s := strings.TrimSpace(untrimmed)
	if m := fullHex(s); m != nil {
		return hexWithTime(m[1], m[2])
	}
	if m := shortHex(s); m != nil {
		return plausible(strconv.ParseUint(m[1]+m[2], 16, 64))
	}
	if m := decimal(s); m != nil {
		return plausible(strconv.ParseUint(m[1], 10, 64))
	}
	if pythonBytes(s) != nil {
		return fromPython(untrimmed)
	}
	if noBackslash(s) != nil {
		return 0, changedByShell("the shell has removed the backslashes of these bytes")
	}
	if undoForm(s) != nil {
		b, _ := base64.StdEncoding.DecodeString(s)
		s = string(b)
	}
	if m := undoID(s); m != nil {
		if b, err := base64.StdEncoding.DecodeString(m[1]); err == nil {
			return plausible(binary.BigEndian.Uint64(b), nil)
		}
	}
	return 0, errNoForm
}

func hexWithTime(digits, printed string) (filestorage.TID, error) {
	tid, err := filestorage.ParseTID(digits)
	if err == nil && tid == 0 {
		err = errors.New("tid 0 is before every transaction")
	}
	if err != nil || printed == "" {
		return tid, err
	}
	// ZODB rounds the seconds alone, so they may be 60.
	minute, err := time.Parse("2006-01-02 15:04", printed[:16])
	seconds, _ := time.ParseDuration(printed[17:] + "s")
	if err != nil || minute.Add(seconds).Sub(tid.Time()).Abs() > time.Millisecond {
		return 0, &mistake{"the time is not that of the tid", "give only one of them"}
	}
	return tid, nil
}

// plausible refuses a number that no clock has made. The short forms would accept an oid, or a tid that was cut off.
func plausible(n uint64, err error) (filestorage.TID, error) {
	const next = "give the whole tid: zodbrepl inspect shows the tids of a Data.fs, with --oid those of an object"
	switch year := filestorage.TID(n).Time().Year(); {
	case err != nil:
		return 0, &mistake{"the number is too large for a tid", next}
	case n < 1<<40:
		return 0, &mistake{"this is not a tid, but perhaps the oid of an object", next}
	case year < 1970 || year > 2199:
		return 0, &mistake{fmt.Sprintf("this would be a tid of the year %d", year), next}
	}
	return filestorage.TID(n), nil
}

// fromPython decodes the repr of 8 bytes. If it is typed into a shell as it is, it arrives whole, without its quotes.
func fromPython(s string) (filestorage.TID, error) {
	s = strings.TrimPrefix(strings.TrimLeft(s, " \t"), "b")
	if quote := s[:1]; quote == "'" || quote == `"` {
		s = strings.TrimSuffix(strings.TrimRight(s[1:], " \t\r\n"), quote)
	}
	var b []byte
	for s != "" {
		if strings.HasPrefix(s, `\'`) || strings.HasPrefix(s, `\"`) {
			b, s = append(b, s[1]), s[2:]
			continue
		}
		c, wide, rest, err := strconv.UnquoteChar(s, 0)
		if err != nil || wide {
			return 0, changedByShell("these are not bytes as Python prints them; the shell may have changed them")
		}
		b, s = append(b, byte(c)), rest
	}
	if len(b) != 8 {
		return 0, changedByShell(fmt.Sprintf("a tid has 8 bytes, and this has %d; the shell may have changed it",
			len(b)))
	}
	return plausible(binary.BigEndian.Uint64(b), nil)
}

func changedByShell(what string) error {
	return &mistake{what, "paste them as Python prints them, without quotes of your own\n" +
		"if the shell changes them nevertheless, give the digits that Python 3 prints for b'...'.hex()"}
}
