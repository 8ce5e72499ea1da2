package backend

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// The errors of Place.Create that callers tell apart, with errors.Is.
var (
	// ErrExists means that the name exists with other bytes, and nothing was changed. It matches fs.ErrExist.
	ErrExists = fmt.Errorf("the name exists with different content: %w", fs.ErrExist)
	// ErrUnknown means that the name may exist with these bytes or not, or may not be durable. The caller has to ask
	// again: a second Create of the same bytes answers it.
	ErrUnknown = errors.New("it is unknown whether the name was created")
	// ErrNotExclusive means that the place cannot create a name exclusively. The name was not created.
	ErrNotExclusive = errors.New("the repository or target cannot create a name exclusively")
)

// MaxCreate is the most that Create writes, in bytes.
const MaxCreate = 64 << 10

// Creation is one exclusive creation. It holds what all places have in common: the rules for names, the temporary
// names and the errors.
type Creation struct {
	Place   fmt.Stringer
	Name    string
	Content []byte
}

// Check returns an error for a name or content that Create does not take.
func (c Creation) Check() error {
	parts := strings.Split(c.Name, "/")
	hidden := func(part string) bool { return strings.HasPrefix(part, ".") }
	plain := fs.ValidPath(c.Name) && len(parts) <= 2 && !slices.ContainsFunc(parts, hidden)
	switch {
	case !plain || strings.ContainsRune(c.Name, 0) || strings.HasSuffix(c.Name, durable.TempSuffix):
		return fmt.Errorf(
			"%q is not a name that can be created: at most one directory, no dot at the beginning, no %s",
			c.Name, durable.TempSuffix)
	case len(c.Content) > MaxCreate:
		return fmt.Errorf("%s: %d bytes, at most %d can be created", c.path(), len(c.Content), MaxCreate)
	}
	return nil
}

// path names the file in messages.
func (c Creation) path() string { return fault.Path(c.Place, c.Name) }

var createTemp = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^.+\.[0-9a-f]{16}\.new\` + durable.TempSuffix + `$`)
})

// TempName returns a new temporary name, in the directory of the name. No other process on any host uses it.
func (c Creation) TempName() string {
	return c.Name + "." + randomHex() + ".new" + durable.TempSuffix
}

func randomHex() string {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// IsCreateTemp reports whether a name is the temporary name of a Create. A crash leaves such a file. Anyone may remove
// it: if its Create is still running, that Create begins again.
func IsCreateTemp(name string) bool {
	return strings.HasSuffix(name, durable.TempSuffix) && createTemp().MatchString(name)
}

// Taken returns the error for a name that something else has.
func Taken(place fmt.Stringer, name string) error {
	return fault.New(ErrExists, "%s exists", fault.Path(place, name)).Keeping("the file is unchanged").
		Remedy("inspect the file: another process or host created it, or the reply to an earlier attempt was lost")
}

// Short returns the error of Place.Extend for a file that has only size bytes.
func Short(place fmt.Stringer, name string, size, at int64) error {
	return fault.New(ErrShort, "%s has %d bytes, and should have %d", fault.Path(place, name), size, at).
		Keeping("the file is unchanged").Remedy("write the file again from its beginning")
}

// Unknown returns the error for a creation whose outcome cannot be found out. It matches neither fs.ErrExist nor
// fs.ErrNotExist, whatever the cause is: both would be an outcome.
func (c Creation) Unknown(cause error) error {
	if errors.Is(cause, fs.ErrExist) || errors.Is(cause, fs.ErrNotExist) {
		cause = errors.New(cause.Error())
	}
	return fault.New(ErrUnknown, "it is unknown whether %s was created", c.path()).Because(cause).
		Keeping("no other file was changed").
		Remedy("check the disk of the repository or target, and the connection to it; the next attempt finds out " +
			"whether the file was created")
}

// NotFile returns the error for something else in the place of a file or directory of the repository.
func NotFile(place fmt.Stringer, name string, found fs.FileMode, want string) error {
	is := "not a " + want
	if found&fs.ModeSymlink != 0 {
		is = "a symbolic link, " + is
	}
	return fault.New(fault.Corrupt, "%s is %s", fault.Path(place, name), is).Keeping("the file is unchanged").
		Remedy("find out who created it, then remove it or replace it with a %s", want)
}

// NotExclusive returns the error for a place that cannot create a name exclusively.
func (c Creation) NotExclusive(why, remedy string) *fault.Error {
	return fault.New(ErrNotExclusive, "%s cannot create a name exclusively: %s", c.Place, why).
		Keeping("no existing increment or log entry was changed").Remedy("%s", fault.Text(remedy))
}

// probeTimeout is how long ProveExclusive may take to remove its probe.
const probeTimeout = 30 * time.Second

// ProveExclusive proves that the place creates names exclusively: it creates a probe twice with different bytes, and
// the second creation must fail and change nothing. Otherwise the error is ErrNotExclusive: two hosts could then both
// believe that they have written the next entry. The probe, zodbrepl.<16 hexadecimal digits>.probe, is removed again.
//
// The proof takes two creations, one reading and one removal, so a run can afford it before its first creation. A
// caller that remembers it must do so on its own host, under the name of the place and the mount or server behind it.
// A marker in the place itself proves nothing: it would be copied with the repository to a place that cannot do it.
//
// The proof finds a server whose renaming replaces. It cannot find one that looks first and renames then, since that
// fails only when two hosts do it at once: see the OpenSSH server without hard links in docs/format.md.
func ProveExclusive(ctx context.Context, p Place) error {
	return prove(ctx, p, func(string) error { return nil })
}

// prove is ProveExclusive, and calls look while the place has the probe.
func prove(ctx context.Context, p Place, look func(probe string) error) (err error) {
	if err := Require(p, CanCreateExclusively, "the log"); err != nil {
		return err
	}
	if AbilitiesOf(p).Has(StoresObjects) {
		return proveInBucket(ctx, p, look)
	}
	name := "zodbrepl." + randomHex() + ".probe"
	first, second := []byte("first "+name+"\n"), []byte("second "+name+"\n")
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
		defer cancel()
		if rerr := p.Remove(ctx, name); rerr != nil && err == nil {
			err = fmt.Errorf("removing the probe %s: %w", name, rerr)
		}
	}()
	if err := p.Create(ctx, name, first); err != nil {
		return err
	}
	if err := look(name); err != nil {
		return err
	}
	refused := p.Create(ctx, name, second)
	if refused != nil && !errors.Is(refused, ErrExists) {
		return refused
	}
	got, err := ReadSmall(ctx, p, name, MaxCreate)
	if err != nil {
		return fmt.Errorf("reading the probe: %w", err)
	}
	if refused == nil || string(got) != string(first) {
		return Creation{Place: p, Name: name}.NotExclusive(
			"a second creation of the same name replaced the first, so two hosts could both become the master",
			"put the repository on a local file system, NFS, or an OpenSSH server with hardlink@openssh.com")
	}
	return nil
}

// bucketProbe is the one probe of a bucket. It stays, since the account may have no right to remove it.
const bucketProbe = "zodbrepl.probe"

// proveInBucket needs one refused creation that has changed nothing. The content is new each time, so that only the
// first creation ever may succeed.
func proveInBucket(ctx context.Context, p Place, look func(probe string) error) error {
	for range 2 {
		content := randomHex() + "\n"
		err := p.Create(ctx, bucketProbe, []byte(content))
		if errors.Is(err, ErrExists) { // Create has read other bytes there
			return look(bucketProbe)
		}
		if err != nil {
			return err
		}
	}
	return Creation{Place: p, Name: bucketProbe}.NotExclusive(
		"it ignores If-None-Match, so two hosts could both become the master",
		"to keep backups there without ever deciding a promotion there, add archive=yes to the options of the URL\n"+
			"otherwise use a store that has conditional writes")
}
