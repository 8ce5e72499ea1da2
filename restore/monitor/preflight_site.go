package monitor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/netfs"
	"zodbrepl/internal/text/units"
)

// maxSkew is how far the clocks of two hosts may be apart.
const maxSkew = 5 * time.Second

// without tells what it means when an SFTP server lacks an extension.
var without = map[string]string{
	"fsync@openssh.com":        "a power failure on that server may lose files that were already uploaded",
	"fsync of directories":     "a power failure on that server may lose the files that were uploaded last",
	"hardlink@openssh.com":     "two hosts that write at the same moment may both believe that they were first",
	"posix-rename@openssh.com": "the status file of a standby is briefly missing during each update",
}

// checkSite writes, reads and removes a probe in a repository, and judges what the place tells about it.
func (p *preflight) checkSite(ctx context.Context, v *triage.List, s *site) {
	place, local, err := p.Open(s.where)
	if err != nil {
		fail(v, err)
		return
	}
	s.place = place
	facts, ahead, err := backend.Probe(ctx, place)
	onlyFollowed := s.where == p.From && (p.follows || s.later != "") // a master's from is often its target too
	isWritten := s.where == p.Repository || slices.Contains(p.Targets, s.where)
	if denial := err; onlyFollowed && (errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS)) {
		if _, err = place.List(ctx, ""); err == nil {
			s.works = true
			if isWritten && errors.Is(denial, netfs.ErrOtherUser) {
				v.Add(triage.Failure.Early().With(fault.NextStep(denial)), "", "%s", denial)
			}
			v.Note(triage.OK, "",
				"%s is read-only for this account: the master cannot see the status of this standby", place)
			return
		}
	}
	if err != nil {
		fail(v, err)
		return
	}
	s.works = true
	if ahead.Abs() > maxSkew {
		side := "ahead of"
		if ahead < 0 {
			side = "behind"
		}
		clocks := "the clocks of both hosts"
		if backend.AbilitiesOf(place).Has(backend.StoresObjects) {
			clocks = "the clock of this host"
		}
		v.Note(triage.Warning, "synchronize "+clocks+" with NTP, for example with chrony",
			"%s: its clock is %s %s that of this host", place, units.Elapsed(ahead.Abs()), side)
	}
	if facts.Apart {
		v.Note(triage.Warning, "make new files inherit the group of the directory: chmod g+s",
			"%s: new files of this account do not get the group of the directory, so its members cannot read them",
			place)
	}
	for _, extension := range facts.Lacks {
		v.Note(triage.Warning, "use the sshd of OpenSSH on that server",
			"%s: the server does not support %s: %s", place, extension, without[extension])
	}
	p.checkFree(v, place, facts, p.nextFull+p.newBlobs(ctx, place, local))
	if local != "" {
		p.checkDirectory(ctx, v, s, local)
	}
	if !slices.ContainsFunc(*v, func(f triage.Problem) bool { return f.Level != triage.OK }) {
		v.Note(triage.OK, "", "%s can be written and read", place)
	}
}

// checkFree finds out whether the disk of a repository has room for the next backup.
func (p *preflight) checkFree(v *triage.List, place backend.Place, facts backend.Facts, need int64) {
	where := place.String()
	if facts.Files >= 0 && facts.Files < fewInodes {
		v.Add(triage.NoInodes, where, noInodes, where, fewInodes)
	}
	switch {
	case facts.Free < 0: // the server or the file system does not report it
	case facts.Free < p.Free:
		v.Add(triage.NoSpace, where, "%s: %s are free", place, units.Bytes(facts.Free))
	case facts.Free < need:
		free, full := units.CompareBytes(facts.Free, need)
		v.Add(triage.NoSpace, where, "%s: %s are free, but the next full backup may need %s", place, free, full)
	}
}

// newBlobs returns what the blobs take that the next backup copies. On one file system they may share the room.
func (p *preflight) newBlobs(ctx context.Context, place backend.Place, local string) int64 {
	if p.blobBytes == 0 || local != "" && isSameDisk(local, p.Blobs) {
		return 0
	}
	if _, err := place.List(ctx, "blobs"); !errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	return p.blobBytes
}

func isSameDisk(a, b string) bool {
	one, err := os.Stat(a)
	other, oerr := os.Stat(b)
	return err == nil && oerr == nil && one.Sys().(*syscall.Stat_t).Dev == other.Sys().(*syscall.Stat_t).Dev
}

// checkDirectory finds out whether all accounts that use a repository on this host can do so.
func (p *preflight) checkDirectory(ctx context.Context, v *triage.List, s *site, dir string) {
	if err := durable.MustBeMounted(filepath.Join(dir, "blobs")); err != nil {
		fail(v, err)
	}
	if s.where == p.Repository {
		checkReaders(ctx, v, backend.Dir(dir), p.Data)
		if err := repository.TryLock(ctx, backend.Dir(dir)); err != nil {
			v.Add(triage.Failure.Early().With(fault.NextStep(err)), "", "%s", err)
		}
	}
	for _, name := range []string{"log", "hints", "blobs", "standby", "pruned", "drills", "findings"} {
		checkWritable(v, filepath.Join(dir, name))
	}
	fi, err := os.Stat(dir)
	if err != nil {
		fail(v, err)
		return
	}
	owner := fi.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 || os.Geteuid() == 0 || int(owner.Uid) == os.Geteuid() {
		return
	}
	other, err := user.LookupId(strconv.Itoa(int(owner.Uid)))
	if err != nil {
		return // an account of another host, which has the same directory
	}
	groups, err := other.GroupIds()
	switch {
	case fi.Mode()&0o070 != 0o070 || fi.Mode()&fs.ModeSetgid == 0:
		v.Note(triage.Warning, "chmod 2775 "+fault.Quote(dir),
			"%s: %s and this account both write there, which its mode %s does not allow", dir, other.Username,
			fi.Mode())
	case err == nil && !slices.Contains(groups, strconv.Itoa(int(owner.Gid))):
		v.Note(triage.Warning, fmt.Sprintf("add the owner to the group: usermod --append --groups %d %s", owner.Gid,
			fault.Quote(other.Username)),
			"%s belongs to %s, who is not in the directory's group and cannot read the files of this account", dir,
			other.Username)
	}
}

// checkReaders warns of backups that are more readable than Data.fs. Only a first backup closes the directory itself.
func checkReaders(ctx context.Context, v *triage.List, dir backend.Dir, data string) {
	if _, err := os.Stat(data); err != nil || !durable.Exposes(string(dir), data) {
		return
	}
	if entries, _ := dir.List(ctx, ""); repository.HasIncrement(entries) {
		path := fault.Quote(string(dir))
		v.Note(triage.Warning, "chmod 700 "+path+"\nif the group is to read them: chmod g+s "+path,
			"the group of %s can read the backups, but not %s", dir, data)
	}
}
