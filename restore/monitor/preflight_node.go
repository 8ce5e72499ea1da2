package monitor

import (
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// checkNode finds out the role of the node, and whether this account can do its work on this host.
func (p *preflight) checkNode(ctx context.Context, v *triage.List) {
	var err error
	if p.state, p.known, err = node.ReadState(ctx, p.Data); err != nil {
		fail(v, err)
	}
	f, err := durable.Open(p.Data, os.O_RDONLY, 0)
	if p.exists = !errors.Is(err, fs.ErrNotExist); err == nil {
		p.nextFull, err = fullSize(f)
		f.Close()
	}
	if err != nil && p.exists {
		fail(v, fault.New(nil, "Data.fs cannot be read").Because(err).
			Remedy("run the check as the user that runs ZEO, who needs permission to read Data.fs"))
	}
	p.follows = p.state.Role == node.Standby || !p.known && !p.exists || p.Repository == "" && p.From != ""
	if p.follows {
		followed := p.state.Source
		if p.Name != nil {
			followed = p.Name(followed)
		}
		if p.From == "" {
			p.From = followed
		} else if followed != "" && followed != p.From {
			v.Note(triage.Warning,
				"check which repository is correct, and give it to both watch and check with --from",
				"watch last followed %s, but the configured repository is %s", p.state.Source, p.From)
		}
		p.checkServer(v)
	}
	p.checkAccount(v)
	p.checkBlobs(ctx, v)
}

// checkServer finds out whether a server has the Data.fs of a standby open for writing.
func (p *preflight) checkServer(v *triage.List) {
	pid, held, err := filestorage.LockHolder(p.Data)
	if err != nil {
		fail(v, err)
	}
	if held && !node.IsZodbrepl(pid) { // such as a watch
		e := &filestorage.LockedError{Path: p.Data + ".lock", PID: pid}
		v.Note(triage.Critical, "stop that process and disable its automatic start: no ZEO server may run on a "+
			"standby (to identify the process: "+e.Find()+")", "%s", e)
	}
}

// checkAccount finds out whether this account owns the database, and whether a standby may write it.
func (p *preflight) checkAccount(v *triage.List) {
	path := p.Data
	if !p.exists {
		path = filepath.Dir(path)
	}
	fi, err := os.Stat(path)
	if err != nil {
		fail(v, err)
		return
	}
	if owner := int(fi.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
		name := strconv.Itoa(owner)
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		v.Note(triage.Warning, "run the check as "+name,
			"%s belongs to %s, but the permissions of another user were checked", path, name)
	}
	if p.follows {
		for _, path := range []string{filepath.Dir(p.Data), p.Data, p.Data + ".lock", node.StatePath(p.Data)} {
			checkWritable(v, path)
		}
	} else if p.Repository != "" && !(auditstate.Used{Data: p.Data}).CanRecord(backend.Dir(p.Repository)) {
		v.Note(triage.OK, "", "%s: %s", unrecorded, unrecordedNext)
	}
}

// checkWritable adds a finding if something exists to which this account may not write.
func checkWritable(v *triage.List, path string) {
	err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		v.Note(triage.Critical, "change the owner to the user that runs ZEO",
			"this account cannot write to %s: %s", path, err)
	}
}

// fullSize returns about what a full of a Data.fs takes, by pieces of it that are compressed.
func fullSize(f *os.File) (int64, error) {
	const pieces, length = 16, 64 << 10
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	var stored counter
	var read int64
	w, _ := gzip.NewWriterLevel(&stored, gzip.BestSpeed) // the level is a possible one
	step := fi.Size()/pieces + 1
	for i := range int64(pieces) {
		n, err := io.Copy(w, io.NewSectionReader(f, i*step, min(length, step)))
		if err != nil {
			return 0, err
		}
		read += n
	}
	if err := w.Close(); err != nil || read == 0 {
		return 0, err
	}
	return int64(float64(fi.Size()) / float64(read) * float64(stored)), nil
}

// counter counts the bytes that are written to it.
type counter int64

func (c *counter) Write(b []byte) (int, error) {
	*c += counter(len(b))
	return len(b), nil
}
