package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"syscall"

	"zodbrepl/internal/text/plain"
)

// The kinds. Match them with errors.Is; ExitCode maps them to the process's exit code.
var (
	Usage    = errors.New("usage")                      // 2: the command line is wrong; nothing was tried
	Refused  = errors.New("refused")                    // 3: this node's role forbids it
	Corrupt  = errors.New("verification failed")        // 4: stored bytes are not what they should be
	Diverged = errors.New("divergence")                 // 5: two histories after a common position
	Gap      = errors.New("gap")                        // 6: a piece of a chain is missing or incomplete
	Busy     = errors.New("another run holds the lock") // 75: try again later

	Unreachable = errors.New("unreachable") // 1: another host, or the line to it, failed; it may come back by itself
	Absent      = errors.New("absent")      // 1: the storage answers, and has no repository of that name
)

// Error is a failure as an operator reads it.
type Error struct {
	Kind error  // one of the kinds above; nil for a plain failure
	What string // the failure and its place: file, offset, tid
	Kept string // a sentence about the data that is unchanged, without a full stop; may be empty
	Next string // the next step, which Remedy sets; may be empty
	Err  error  // the cause; may be nil

	step Step // Next with its commands

	origin  [1]uintptr // the call of New
	subject string
}

// Error returns the failure and its cause on one line. Only Explain shows Kept and Next.
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return e.What
	case e.What == "":
		return e.Err.Error()
	}
	return e.What + ": " + e.Err.Error()
}

// Unwrap returns the kind and the cause, so that errors.Is finds both.
func (e *Error) Unwrap() []error {
	var errs []error
	if e.Kind != nil {
		errs = append(errs, e.Kind)
	}
	if e.Err != nil {
		errs = append(errs, e.Err)
	}
	return errs
}

// New returns an *Error of that kind with a formatted What.
func New(kind error, format string, args ...any) *Error {
	e := &Error{Kind: kind, What: fmt.Sprintf(format, args...)}
	runtime.Callers(2, e.origin[:])
	for _, arg := range args {
		if text, ok := subjectIn(arg); ok {
			e.About(text)
		}
	}
	return e
}

// Keeping sets the sentence about unchanged data ("nothing was written") and returns e.
func (e *Error) Keeping(format string, args ...any) *Error {
	e.Kept = fmt.Sprintf(format, args...)
	return e
}

// Remedy sets the next step, as Stepf formats it, and returns e.
func (e *Error) Remedy(format string, args ...any) *Error {
	e.step = Stepf(format, args...)
	e.Next = e.step.String()
	return e
}

// Quote returns a word as a shell needs it: between quotation marks if it has characters that mean something there.
// A line break is written as $'\n', so that a command stays on one line.
func Quote(word string) string {
	if !strings.ContainsAny(word, " \t\n'\"$&;()<>|*?[]{}!#\\`") {
		return word
	}
	return "'" + strings.NewReplacer("'", `'\''`, "\n", `'$'\n''`).Replace(word) + "'"
}

// Because sets the cause and returns e.
func (e *Error) Because(err error) *Error {
	e.Err = err
	return e
}

// Unwritable returns the failure err to write the file at path. The remedy is to check its disk, and then what again
// says.
func Unwritable(path string, err error, again string) *Error {
	return New(nil, "writing %s", path).Because(err).
		Remedy("check the disk (free space, permissions, errors), then %s", again)
}

// IsUnwritable reports whether the cause of an error is a full or read-only directory.
func IsUnwritable(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) ||
		errors.Is(err, fs.ErrPermission)
}

// Stopped returns the error of an operation, in words if a signal has ended it by canceling ctx.
func Stopped(ctx context.Context, err error) error {
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
		return err
	}
	return New(nil, "stopped by a signal").Keeping("%s", Kept(err))
}

// Kept returns the first sentence about unchanged data in the chain of err, or "".
func Kept(err error) string { return note(err, func(e *Error) string { return e.Kept }) }

// NextStep returns the first next step in the chain of err, or the zero Step.
func NextStep(err error) Step {
	return note(err, func(e *Error) Step {
		if e.Next != e.step.String() { // a program has set the field
			return Text(e.Next)
		}
		return e.step
	})
}

// Next returns NextStep as text, for a log or a stored record. Its commands cannot be completed any more.
func Next(err error) string { return NextStep(err).String() }

func note[T comparable](err error, field func(*Error) T) (none T) {
	var e *Error
	for errors.As(err, &e) {
		if s := field(e); s != none {
			return s
		}
		err = e.Err
	}
	return none
}

// Explain returns err as an operator reads it, each part on a line of its own:
//
//	backup of /srv/zeo/Data.fs: read /srv/zeo/Data.fs: input/output error
//	  the repository is unchanged
//	  next: check the disk, then run the backup again
func Explain(err error) string {
	inside := func(s string) string { return strings.ReplaceAll(s, "\n", "\n    ") }
	text := inside(printable(err))
	if s := Kept(err); s != "" {
		text += "\n  " + plain.Line(s)
	}
	if next := Advice(err).String(); next != "" {
		text += "\n  next: " + inside(plain.Lines(next))
	}
	return text
}

// Line returns the message of err on one line, with semicolons between joined errors.
func Line(err error) string {
	if message := err.Error(); !strings.Contains(message, "\n") {
		return message
	}
	return strings.ReplaceAll(printable(err), "\n", "; ")
}

// printable returns the message of err with a line for each error that was joined. Any other line break is foreign,
// such as one in a file name or in a server's message, and is escaped.
func printable(err error) string {
	var causes []error
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	message := err.Error()
	if !strings.Contains(message, "\n") {
		return plain.Line(message)
	}
	var raw, shown []string
	for _, cause := range causes {
		if cause != nil {
			raw, shown = append(raw, cause.Error()), append(shown, printable(cause))
		}
	}
	if message == strings.Join(raw, "\n") {
		return strings.Join(shown, "\n")
	}
	message = plain.Line(message)
	for i := range raw {
		message = strings.Replace(message, plain.Line(raw[i]), shown[i], 1)
	}
	return message
}

// Advice returns the next step that Explain shows: NextStep, or the usual one for an error of the system.
func Advice(err error) Step { return cmp.Or(NextStep(err), Text(usual(err))) }

// usual returns the next step for an error of the system that nobody has given another one, or "". It does not
// ask to run the command again: a service retries by itself.
func usual(err error) string {
	file := "the file"
	var at *fs.PathError
	var link *os.LinkError
	if errors.As(err, &at) {
		file = at.Path
	} else if errors.As(err, &link) {
		file = link.New
	}
	for _, e := range []struct {
		is   error
		next string
	}{
		{fs.ErrPermission, "check the owner and the permissions of %s and its directory; they should belong to " +
			"the user that runs ZEO (chown), and zodbrepl should run as that user"},
		{syscall.EROFS, "mount the file system of %s read-write"},
		{syscall.ENOSPC, "free some space on the disk of %s"},
		{syscall.EDQUOT, "free some space within the disk quota for %s\notherwise raise the quota"},
		{syscall.EIO, "check the disk of %s"},
		{fs.ErrNotExist, "check the path %s, and whether its file system is mounted"},
	} {
		if errors.Is(err, e.is) {
			return fmt.Sprintf(e.next, strings.ReplaceAll(file, "\n", `\x0a`)) // a line is an alternative
		}
	}
	return ""
}

// KindOf returns the kind of err as a word, "failed" for an error of none.
func KindOf(err error) string {
	for _, kind := range []error{Usage, Refused, Corrupt, Diverged, Gap, Busy, Unreachable} {
		if errors.Is(err, kind) {
			return kind.Error()
		}
	}
	return "failed"
}

// ExitCode returns the process exit code for err: 0 for nil, 1 for an error of no kind.
func ExitCode(err error) int {
	for _, k := range []struct {
		kind error
		code int
	}{{Usage, 2}, {Refused, 3}, {Corrupt, 4}, {Diverged, 5}, {Gap, 6}, {Busy, 75}} {
		if errors.Is(err, k.kind) {
			return k.code
		}
	}
	if err != nil {
		return 1
	}
	return 0
}

// Path names a file of a repository, which is a string or a fmt.Stringer, without the options of its URL.
func Path(repository any, name string) string {
	where := fmt.Sprint(repository)
	if !strings.HasPrefix(where, "/") && strings.Contains(where, "://") {
		where, _, _ = strings.Cut(where, "?")
	}
	return where + "/" + name
}

// IsDamage reports whether the error of reading a stored file shows that it is damaged or missing, so that another
// copy of it may help. A file of a later format is intact. Any other failure shows nothing about the file.
func IsDamage(err error) bool {
	return (IsUnusable(err) || errors.Is(err, syscall.EIO)) && !errors.Is(err, LaterFormat)
}

// IsUnusable reports whether no retry helps with a stored file: it is missing, or its bytes were read and refused. Ask
// this before giving up on a file. An I/O error may pass, or be that of another disk.
func IsUnusable(err error) bool { return errors.Is(err, Corrupt) || errors.Is(err, Gap) }
