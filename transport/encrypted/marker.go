package encrypted

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Format is that of the marker, and so of everything in an encrypted target.
const Format = 1

const (
	markerName = repository.EncryptedMarker
	maxMarker  = 4 << 10
)

// The guard is a plain file in the log, by which a reader without a key notices that the target is encrypted. An
// object store has none.
const (
	logGuard  = repository.EncryptedGuard
	guardText = `{"format": 99999, "epoch": "none: this target is encrypted, see ` + markerName + `"}` + "\n"
)

// Releases 1.0 to 1.2 stored two more plain files with guardText.
const (
	fenceGuard = "zodbrepl.fence"
	hintsGuard = "hints"
)

// isReserved reports whether a name belongs to this layer. To its users, no such file exists.
func isReserved(name string) bool {
	return name == markerName || name == logGuard || name == fenceGuard || name == hintsGuard ||
		strings.HasPrefix(name, hintsGuard+"/")
}

// marker returns the line in the marker of a target.
func (k *Key) marker(target string) string {
	return fmt.Sprintf("zodbrepl-encrypted %d %s %s %x", Format, k.ID(), target, k.mac("marker", target))
}

// readMarker returns the id of the target. The error is fs.ErrNotExist if there is no marker.
func (p *place) readMarker(ctx context.Context) (string, error) {
	b, err := backend.ReadSmall(ctx, p.inner, markerName, maxMarker)
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return "", err
	}
	words := strings.Fields(string(b))
	if len(words) == 5 && hmac.Equal([]byte(strings.Join(words, " ")), []byte(p.key.marker(words[3]))) {
		return words[3], nil
	}
	if len(words) > 1 && words[0] == "zodbrepl-encrypted" {
		if n, err := strconv.Atoi(words[1]); err == nil && n > Format {
			return "", fault.Later(fault.Usage, backend.PathOf(p, markerName)+": a marker", n, Format)
		}
	}
	if err := p.refuseLostMarker(ctx, "damaged"); err != nil {
		return "", err
	}
	if len(words) == 5 && words[2] != p.key.ID() {
		if k := p.key; k.CanRecover() && words[2] == newKey(k.data, nil, k.metadata.Recipient()).ID() {
			return "", refusal("the two keys in the key file for %s are in the wrong order", p.inner).
				Remedy("exchange the two lines in the key file")
		}
		if id, err := strconv.ParseUint(words[2], 16, 64); err == nil {
			return "", refusal("%s is encrypted with the key %016x, but the given key is %s", p.inner, id, p.key.ID()).
				Remedy("give the key file that has the id %016x in its first line\n"+
					"to change keys, ship to a new, empty target", id)
		}
	}
	return "", refusal("the marker %s is damaged", backend.PathOf(p, markerName)).
		Remedy("check that this is the key of the target\nif the target has no backup yet, empty it and ship again")
}

func refusal(format string, args ...any) *fault.Error {
	return fault.New(fault.Usage, format, args...).Keeping("its files are unchanged")
}

// refuseLostMarker returns nil unless one of the newest entries was written with this key. The error then has the
// content of the marker, which is no secret: the loss of one small file must not cost the backups.
func (p *place) refuseLostMarker(ctx context.Context, how string) error {
	entries, _ := p.inner.List(ctx, history.Dir) // the caller refuses anyway
	for _, e := range slices.Backward(entries[max(0, len(entries)-4):]) {
		if target := p.targetOf(ctx, history.Dir+"/"+e.Name()); target != "" {
			return refusal("the marker %s is %s", backend.PathOf(p, markerName), how).
				Remedy("find out who changed the target, then store this line as that file: %s", p.key.marker(target))
		}
	}
	return ctx.Err()
}

// inspect returns the id of the target, or "" if it is empty. It refuses every other target.
func (p *place) inspect(ctx context.Context) (string, error) {
	target, err := p.readMarker(ctx)
	if !errors.Is(err, fs.ErrNotExist) {
		return target, err
	}
	entries, err := p.inner.List(ctx, "")
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return isContent(e) && p.hasFiles(ctx, "", e) })
	if i < 0 {
		return "", nil
	}
	if target, err := p.readMarker(ctx); !errors.Is(err, fs.ErrNotExist) { // another process has just begun
		return target, err
	}
	if err := p.refuseLostMarker(ctx, "missing"); err != nil {
		return "", err
	}
	asURL := ""
	if where := p.inner.String(); path.IsAbs(where) {
		asURL = ": " + fault.Quote((&url.URL{Scheme: "file", Path: where, RawQuery: "key=none"}).String())
	}
	return "", refusal("a key was given, but %s is not an encrypted target: it has plain files, such as %.80q",
		p.inner, entries[i].Name()).
		Remedy("to encrypt, ship to a new, empty target\n"+
			"to use this one unencrypted, omit --key; with a configured key, put key=none in its URL%s\n"+
			"if the target was encrypted before, somebody has replaced it: do not use it", asURL)
}

// hasFiles reports false for a directory that is known to have only empty ones, as find -type f -delete leaves it.
func (p *place) hasFiles(ctx context.Context, parent string, e fs.DirEntry) bool {
	if !e.IsDir() || strings.Contains(parent, "/") { // a repository has no deeper directories
		return true
	}
	dir := path.Join(parent, e.Name())
	entries, err := p.inner.List(ctx, dir)
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return p.hasFiles(ctx, dir, e) })
}

// isContent reports whether a name shows that a target without a marker is not empty. Running processes may store a
// status or a lease before they notice that their target was emptied.
func isContent(e fs.DirEntry) bool {
	switch e.Name() {
	case "standby", "readers", "zodbrepl.news":
		return false
	}
	return !repository.IsIncidental(e.Name())
}

// begin creates the marker of an empty target, and returns the id in the marker, which may be another process's.
func (p *place) begin(ctx context.Context, target string) (string, error) {
	err := p.inner.Create(ctx, markerName, []byte(p.key.marker(target)+"\n"))
	if !errors.Is(err, backend.ErrExists) {
		return target, err
	}
	if target, err = p.readMarker(ctx); errors.Is(err, fs.ErrNotExist) {
		err = refusal("the marker %s was removed, and cannot be created again", backend.PathOf(p, markerName)).
			Remedy("ship to a new, empty target")
	}
	return target, err
}

// guard creates the guard, unless it exists. It precedes every encrypted file.
func (p *place) guard(ctx context.Context) error {
	if p.storesObjects() {
		return nil
	}
	if err := streams.TryOpen(ctx, p.inner, logGuard); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := p.inner.Create(ctx, logGuard, []byte(guardText)); !errors.Is(err, backend.ErrExists) {
		return err
	}
	return nil
}
