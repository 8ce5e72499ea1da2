package fault

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Identity identifies a problem. Identities are comparable, and the zero Identity means that there is no problem.
type Identity struct{ kind, subject, variant string }

// IdentityOf returns the identity of an error, the zero Identity for nil.
func IdentityOf(err error) (id Identity) {
	id.addError(err)
	return id
}

// IdentityOfRecord returns the identity of a log record. The attributes are those of its logger.
func IdentityOfRecord(r slog.Record, attrs ...slog.Attr) Identity {
	frame, _ := runtime.CallersFrames([]uintptr{r.PC}).Next()
	id := Identity{kind: function(frame.Function) + "\n", variant: withoutNumbers(r.Message) + "\n"}
	for _, a := range attrs {
		id.addAttr(a)
	}
	r.Attrs(func(a slog.Attr) bool {
		id.addAttr(a)
		return true
	})
	return id
}

func (id *Identity) addAttr(a slog.Attr) {
	v := a.Value.Resolve()
	id.kind += a.Key + "\n"
	if err, ok := v.Any().(error); ok {
		id.addError(err)
		return
	}
	switch a.Key {
	case "storage", "data", "repository", "target", "host", "standby", "hook", "address", "condition":
		id.subject += v.String() + "\n"
	case "file", "directory":
		id.subject += withoutNames(v.String()) + "\n"
	default:
		if v.Kind() == slog.KindString || v.Kind() == slog.KindAny {
			id.variant += withoutNumbers(v.String()) + "\n"
		}
	}
}

func (id *Identity) addError(err error) {
	if err != nil {
		id.variant += withoutNumbers(err.Error()) + "\n"
		id.addValues(err)
	}
}

// addValues adds the kind and the subject of an error and of all its causes.
func (id *Identity) addValues(err error) {
	kind, subject := "", ""
	switch e := err.(type) {
	case nil:
		return
	case *Error:
		if e.What == "" && e.Kind == nil { // it only adds advice
			id.addValues(e.Err)
			return
		}
		kind, subject = function(e.Origin())+" "+KindOf(e.Kind), e.Subject()
	case syscall.Errno:
		kind = fmt.Sprint("errno ", int(e))
	case *exec.ExitError:
		kind = fmt.Sprint("exit ", e.ExitCode())
	case *fs.PathError:
		subject = e.Path
	case *os.LinkError:
		subject = e.New
	case *net.OpError:
		subject = fmt.Sprint(e.Addr)
	case *net.DNSError:
		kind, subject = "dns", e.Name
	case interface{ Unwrap() error }, interface{ Unwrap() []error }: // only its causes have values
	default:
		kind = fmt.Sprintf("%T", err)
	}
	if kind != "" {
		id.kind += kind + "\n"
	}
	if subject != "" {
		id.subject += withoutNumbers(subject) + "\n"
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, cause := range joined.Unwrap() {
			id.addValues(cause)
		}
	}
	id.addValues(errors.Unwrap(err))
}

// function returns the bare name of a function, for a closure that of the function around it. The full name of a
// closure has a serial number, and the names of the callers into which it was inlined.
func function(name string) string {
	for _, part := range slices.Backward(strings.Split(strings.ReplaceAll(name, "[...]", ""), ".")) {
		part, _, _ = strings.Cut(part, "-") // the body of a range loop
		if rest := strings.TrimRight(part, "0123456789"); rest != "" && rest != "func" {
			return part
		}
	}
	return ""
}

// The stored form of an Identity has 16 hexadecimal digits, from three digests:
//
//	0                8       12        16
//	| kind, subject  | build | variant |
const (
	buildAt   = 8
	variantAt = 12
	storedLen = 16
)

// String returns the form in which an identity is stored, "" for no problem. Compare it with Same.
func (id Identity) String() string {
	if id == (Identity{}) {
		return ""
	}
	return id.stored(build())
}

func (id Identity) stored(build string) string {
	digest := func(s string) [sha256.Size]byte { return sha256.Sum256([]byte(s)) }
	return fmt.Sprintf("%.4x%.2x%.2x", digest(id.kind+"\x00"+id.subject), digest(build), digest(id.variant))
}

// Same reports whether a stored identity, which another build may have written, is that of this problem.
func (id Identity) Same(stored string) bool {
	own := id.String()
	if len(own) != storedLen || len(stored) != storedLen {
		return own == stored
	}
	return own == stored || own[:buildAt] == stored[:buildAt] && own[buildAt:variantAt] != stored[buildAt:variantAt]
}

// build distinguishes this program from others, which may word their messages differently. The version would not: two
// builds from a changed source tree have the same one.
var build = sync.OnceValue(func() string {
	path, _ := os.Executable() // Stat fails without it
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().Unix())
})

// withoutNames blanks the names that a run generates: stamps of increments, names of entries, tids and random ids.
func withoutNames(value string) string { return names().ReplaceAllString(value, "#") }

// withoutNumbers also blanks quantities, times and the local port of a connection. The address of a host stays, and so
// does a digit inside a name or a path.
func withoutNumbers(text string) string {
	return withoutNames(numbers().ReplaceAllString(text, "$1$2#"))
}

var (
	names = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\d{4}(-\d\d){5}|\d{5}-\d{10}|\b[0-9a-f]{16,}\b`)
	})
	numbers = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|[\s=("']|":)(?:(\d+\.\d+\.\d+\.\d+\b)|\d[\w.:%µ-]*)|:\d+->`)
	})
)
