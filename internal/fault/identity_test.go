package fault

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func failure(format string, args ...any) *Error { return New(nil, format, args...) }

func TestAProblemIsTheSameWithOtherNumbers(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"repository /srv/a is full", "repository /srv/b is full", false},
		{"ship to sftp://bms1/zodb: timeout", "ship to sftp://bms2/zodb: timeout", false},
		{"dial tcp 10.1.0.5:22: timeout", "dial tcp 10.2.0.5:22: timeout", false},
		{"dial tcp 10.1.0.5:22: timeout", "dial tcp 10.1.0.5:23: timeout", false},
		{"mount /mnt/1 is missing", "mount /mnt/2 is missing", false},
		{"zodb-1 hangs", "zodb-2 hangs", false},
		{"read tcp 10.1.0.5:4711->10.1.0.6:22: reset", "read tcp 10.1.0.5:815->10.1.0.6:22: reset", true},
		{"no room for 5 increments (12.5 MiB)", "no room for 17 increments (1 GiB)", false},
		{"no room for 5 increments (12.5 MiB)", "no room for 17 increments (13 MiB)", true},
		{"write /r/2024-03-01-10-30-00.fsz: EIO", "write /r/2024-03-01-10-31-00.fsz: EIO", true},
		{"entry 00001-0000000042, tid 03f6ed1b10000000", "entry 00002-0000000001, tid 03f6ed1b1abcdef0", true},
		{"since 2024-03-01T10:30:00Z = 11:30:00 CET", "since 2024-03-01T10:31:00.5Z = 11:31:00 CET", true},
		{`{"time":"2024-03-01T10:30:00Z","waiting":"5m0s","n":5}`,
			`{"time":"2025-03-01T10:30:00Z","waiting":"6m0s","n":6}`, true},
	} {
		for _, of := range []func(string) error{errors.New, func(s string) error { return failure("%s", s) }} {
			require.Equal(t, c.same, IdentityOf(of(c.a)).Same(IdentityOf(of(c.b)).String()), "%s / %s", c.a, c.b)
		}
	}
}

type place string

func (p place) String() string { return string(p) }

func TestAnotherBuildRecognizesAProblemByItsValues(t *testing.T) {
	write := func(path string, errno syscall.Errno) error {
		return &fs.PathError{Op: "write", Path: path, Err: errno}
	}
	read := func(from, to int) error {
		return &net.OpError{Op: "read", Source: &net.TCPAddr{Port: from}, Addr: &net.TCPAddr{Port: to},
			Err: net.ErrClosed}
	}
	full := write("/r/2024-03-01-10-30-00.fsz", syscall.ENOSPC)
	for name, c := range map[string]struct {
		old, now error
		same     bool
	}{
		"reworded": {failure("%s lacks %d", place("r"), 1), failure("%d missing in %s", 2, place("r")), true},
		"reworded argument": {failure("%s: %s", "/r", "/r is gone"), failure("%s: %s", "/r", "/r is missing"),
			true},
		"reworded wrapper": {fmt.Errorf("bringing: %w", full), fmt.Errorf("copying: %w", full), true},
		"with advice":      {full, failure("").Because(full).Remedy("free some space"), true},
		"next increment":   {full, write("/r/2024-03-01-10-31-00.fsz", syscall.ENOSPC), true},
		"longer wait":      {failure("%s", time.Second), failure("%s", time.Hour), true},
		"other moment": {failure("%s", place("2024-03-01T10:30:00Z")), failure("%s", place("2025-01-01T00:00:00Z")),
			true},
		"temporary file": {write("/r/a.0123456789abcdef.new.tmp", syscall.EIO),
			write("/r/a.fedcba9876543210.new.tmp", syscall.EIO), true},
		"in a closure":   {func() error { return New(nil, "x") }(), New(nil, "x"), true},
		"local port":     {read(1, 22), read(2, 22), true},
		"remote port":    {read(1, 22), read(1, 23), false},
		"other place":    {failure("%s", place("a")), failure("%s", place("b")), false},
		"other URL":      {failure("%s", "sftp://a/r"), failure("%s", "sftp://b/r"), false},
		"other subject":  {failure("x").About("gap"), failure("x").About("lag"), false},
		"other errno":    {full, write("/r/2024-03-01-10-30-00.fsz", syscall.EIO), false},
		"other kind":     {New(Gap, "x"), New(Corrupt, "x"), false},
		"other function": {failure("x"), New(nil, "x"), false},
		"one more":       {errors.Join(full), errors.Join(full, failure("x")), false},
	} {
		require.Equal(t, c.same, IdentityOf(c.now).Same(IdentityOf(c.old).stored(otherBuild())), name)
	}
}

// otherBuild returns a build whose digest differs from that of the test.
func otherBuild() string {
	if (Identity{}).stored("a") == (Identity{}).stored(build()) {
		return "b"
	}
	return "a"
}

// last is a handler that keeps the identity of the last record.
type last struct {
	slog.Handler
	id Identity
}

func (l *last) Enabled(context.Context, slog.Level) bool { return true }

func (l *last) Handle(_ context.Context, r slog.Record) error {
	l.id = IdentityOfRecord(r)
	return nil
}

func TestALogRecordHasAnIdentity(t *testing.T) {
	warn := func(msg string, args ...any) Identity {
		var l last
		slog.New(&l).Warn(msg, args...)
		return l.id
	}
	lags := warn("lags", "target", "1a", "waiting", time.Second, "err", syscall.EIO)
	require.Equal(t, lags, warn("lags", "target", "1a", "waiting", -time.Hour, "err", syscall.EIO))
	require.NotEqual(t, lags, warn("is gone", "target", "1a", "waiting", time.Second, "err", syscall.EIO))
	old := lags.stored(otherBuild())
	require.True(t, warn("is behind", "target", "1a", "waiting", time.Second, "err", syscall.EIO).Same(old))
	require.False(t, warn("lags", "target", "2a", "waiting", time.Second, "err", syscall.EIO).Same(old))
	require.False(t, warn("lags", "target", "1a", "waiting", time.Second, "err", syscall.EROFS).Same(old))
}

func TestATrackerReportsAProblemOnceUntilItEnds(t *testing.T) {
	var tr Tracker
	a, b := IdentityOf(failure("a")), IdentityOf(failure("b"))
	for i, step := range []struct {
		topic string
		id    Identity
		isNew bool
	}{{"x", Identity{}, false}, {"x", a, true}, {"x", a, false}, {"y", a, true}, {"x", b, true},
		{"x", IdentityOf(nil), false}, {"x", b, true}} {
		require.Equal(t, step.isNew, tr.IsNew(step.topic, step.id), i)
		require.Equal(t, step.id != Identity{}, tr.Has(step.topic), i)
	}

	stored := map[string]string{"x": a.stored(otherBuild())}
	before := stored
	require.False(t, (*Tracker)(&stored).IsNew("x", a))
	require.True(t, (*Tracker)(&stored).IsNew("x", b), "the entry of the other build was replaced")
	require.Equal(t, a.stored(otherBuild()), before["x"])

	require.True(t, tr.IsNewReason("lost", "03f6ed1b10000000"))
	require.False(t, tr.IsNewReason("lost", "03f6ed1b10000000"))
	require.True(t, tr.IsNewReason("lost", "03f6ed1b20000000"))
}
