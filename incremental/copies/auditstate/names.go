package auditstate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/nodename"
)

const idPrefix = "audit-"

// ID stands for the copy in a file name, under any name of the host and any path of the repository.
func (o Of) ID() string {
	if identity(o.Copy) == o.Repository.String() {
		return idPrefix + "own"
	}
	return idPrefix + hashOf(o.Copy)
}

// File returns the name in the repository of a file about the copy. Hosts that share it have different ones, since an
// address may lead them to different disks. Only the healings are common: no other name may hide their warning.
func (o Of) File(ctx context.Context, ext string) string {
	switch {
	case o.dir != "":
		return o.dir + "/" + ext
	case ext == healedExt:
		return Dir + "/" + o.ID() + "." + ext
	}
	host, _ := nodename.Get(ctx) // without a name no backup runs
	return Dir + "/" + prefixOf(host) + hashOf(o.Copy) + "." + ext
}

func prefixOf(host string) string {
	return fmt.Sprintf("%s%.4x-", idPrefix, sha256.Sum256([]byte(host)))
}

func hashOf(where string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(identity(where)))) }

// IsSameCopy reports whether two addresses have the same records.
func IsSameCopy(a, b string) bool { return identity(a) == identity(b) }

// identity is the same for a copy with whichever key, account and lock.
func identity(where string) string {
	u, err := url.Parse(where)
	switch {
	case path.IsAbs(where) || err != nil:
		return where
	case u.Scheme == "file":
		return u.Path
	}
	return u.Scheme + "://" + u.Host + u.Path + "?" + u.Query().Get("endpoint")
}

// Adopt gives a renamed host the records of its former name, except those that it has already. After a crash each
// record has one of the two names, and the next call continues.
func Adopt(ctx context.Context, repo backend.Dir, former, host string) error {
	files, err := dirlimit.ListIfAny(ctx, repo, Dir)
	for _, f := range files {
		rest, isFormer := strings.CutPrefix(f.Name(), prefixOf(former))
		name := prefixOf(host) + rest
		isTaken := func(f fs.DirEntry) bool { return f.Name() == name }
		if isFormer && err == nil && !slices.ContainsFunc(files, isTaken) {
			err = durable.Rename(repo.Path(Dir+"/"+f.Name()), repo.Path(Dir+"/"+name))
		}
	}
	return err
}

// Remove removes all records of a target, also those of its disks that are away. A lock that is held stays. The record
// of the last audit goes first, so that the chains which a crash leaves do not pass for all of them.
func (o Of) Remove(ctx context.Context) error {
	if err := o.Repository.Remove(ctx, o.File(ctx, string(Present))); err != nil {
		return err
	}
	files, err := dirlimit.ListIfAny(ctx, o.Repository, Dir)
	if err != nil {
		return err
	}

	names := []string{o.File(ctx, healedExt)}
	for _, f := range files {
		name := Dir + "/" + f.Name()
		if strings.HasPrefix(name, o.File(ctx, "")) && !backend.IsLocked(o.Repository.Path(name)) {
			names = append(names, name)
		}
	}
	return o.Repository.Remove(ctx, names...)
}
