package site

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/encrypted"
)

// SpareRecoveryKey returns the path of a recovery.key that lies beside the writer.key of a configured target, and that
// target. It returns "" if there is none, or if a database of this host uses it.
func (d Database) SpareRecoveryKey() (path string, target Address) {
	all, err := d.Site.Databases()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // any database may use it
		return "", Address{}
	}
	for _, target := range d.Configured.Targets {
		target = d.Configured.keyed(target, d.Configured.Key)
		path := filepath.Join(filepath.Dir(target.Key), encrypted.RecoveryFile)
		if _, err := os.Lstat(path); err != nil || !target.IsSealed() || isOfAnotherPair(path, target.Key) {
			continue
		}
		if !slices.ContainsFunc(all, func(s Settings) bool { return s.UsesKey(path) }) {
			return path, target
		}
	}
	return "", Address{}
}

// isOfAnotherPair reports whether a file is known not to be the recovery.key of a writer.key. The user who asks may
// not be allowed to read it.
func isOfAnotherPair(path, writer string) bool {
	key, err1 := encrypted.ReadKey(path)
	own, err2 := encrypted.ReadKey(writer)
	return err1 == nil && err2 == nil && (key.ID() != own.ID() || !key.CanRecover())
}

// UsesKey reports whether the settings name a key file.
func (s Settings) UsesKey(path string) bool {
	return IsSamePath(s.Key, path) ||
		slices.ContainsFunc(s.Addresses(), func(a Address) bool { return IsSamePath(a.Key, path) })
}

// KeepKey copies a recovery.key into the directory keys beside a configuration, and returns the absolute path of the
// copy. Only root and the user who owns the file that owner describes may read it. It never replaces another key, and
// takes none away from another user. A crash leaves the whole copy, or none.
func KeepKey(config, keyFile string, owner fs.FileInfo) (path string, err error) {
	key, err := encrypted.ReadKey(keyFile)
	if err != nil {
		return "", err
	}
	if !key.CanRecover() {
		return "", fault.New(fault.Usage, "%s is a writer.key, which cannot decrypt the backups", keyFile).
			Remedy("give recovery.key")
	}
	text, isPipe, err := encrypted.FromPipe(keyFile)
	if !isPipe {
		text, err = durable.ReadFile(keyFile, encrypted.MaxKey)
	}
	if err != nil {
		return "", err
	}

	dir, user := filepath.Join(filepath.Dir(Absolute(config)), "keys"), uidOf(owner)
	for _, name := range []string{encrypted.RecoveryFile, fmt.Sprintf("recovery-%s-%d.key", key.ID(), user)} {
		if path = filepath.Join(dir, name); isFreeFor(path, key, user) {
			return path, durable.WriteSecret(path, text, owner)
		}
	}
	return "", fault.New(nil, "%s exists, and is not this key", path).Remedy("move that file away")
}

// isFreeFor reports whether a path has no file, or has a recovery.key already and belongs to a user or to root.
func isFreeFor(path string, key *encrypted.Key, user uint32) bool {
	fi, err := os.Lstat(path)
	if err != nil {
		return true // any other cause than its absence fails the writing too
	}
	there, err := encrypted.ReadKey(path)
	return err == nil && there.ID() == key.ID() && there.CanRecover() && fi.Mode().IsRegular() &&
		(uidOf(fi) == user || uidOf(fi) == 0)
}

func uidOf(fi fs.FileInfo) uint32 { return fi.Sys().(*syscall.Stat_t).Uid }

// FollowsSealed reports whether the settings have only a writer.key for the repository that a standby follows.
func (s Settings) FollowsSealed() bool { return s.From.Name != "" && s.keyed(s.From, s.Key).IsSealed() }
