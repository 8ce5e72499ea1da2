package monitor

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// checkNode finds out the role of the node, and whether this account can do its work on this host.
func (p *preflight) checkNode(v *Verdict) {
	var err error
	if p.state, p.known, err = node.ReadState(p.Data); err != nil {
		v.fail(err)
	}
	f, err := durable.Open(p.Data, os.O_RDONLY, 0)
	if p.exists = !errors.Is(err, fs.ErrNotExist); err == nil {
		p.nextFull, err = fullSize(f)
		f.Close()
	}
	if err != nil && p.exists {
		v.fail(fault.New(nil, "Data.fs cannot be read").Because(err).
			Remedy("run the check as the user that runs ZEO, who needs permission to read Data.fs"))
	}
	p.follows = p.state.Role == node.Standby || !p.known && !p.exists || p.Repository == "" && p.From != ""
	if p.follows {
		if p.From == "" {
			p.From = p.state.Source
		} else if p.state.Source != "" && p.state.Source != p.From {
			v.find(Warning, "check which repository is correct, and give it to both watch and check with --from",
				"watch last followed %s, but the configured repository is %s", p.state.Source, p.From)
		}
		p.checkServer(v)
	}
	p.checkAccount(v)
	p.checkBlobs(v)
}

// checkServer finds out whether a server has the Data.fs of a standby open for writing.
func (p *preflight) checkServer(v *Verdict) {
	pid, held, err := filestorage.LockHolder(p.Data)
	if err != nil {
		v.fail(err)
	}
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if held && strings.TrimSpace(string(name)) != "zodbrepl" { // such as a watch
		e := &filestorage.LockedError{Path: p.Data + ".lock", PID: pid}
		v.find(Critical, "stop that process and disable its automatic start: no ZEO server may run on a "+
			"standby (to identify the process: "+e.Find()+")", "%s", e)
	}
}

// checkAccount finds out whether this account owns the database, and whether a standby may write it.
func (p *preflight) checkAccount(v *Verdict) {
	path := p.Data
	if !p.exists {
		path = filepath.Dir(path)
	}
	fi, err := os.Stat(path)
	if err != nil {
		v.fail(err)
		return
	}
	if owner := int(fi.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
		name := strconv.Itoa(owner)
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		v.find(Warning, "run the check as "+name, "%s belongs to %s, but the permissions of another user were checked",
			path, name)
	}
	if p.follows {
		for _, path := range []string{filepath.Dir(p.Data), p.Data, p.Data + ".lock", node.StatePath(p.Data)} {
			checkWritable(v, path)
		}
	}
}

// checkWritable adds a finding if something exists to which this account may not write.
func checkWritable(v *Verdict, path string) {
	err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		v.find(Critical, "change the owner to the user that runs ZEO", "this account cannot write to %s: %s", path,
			err)
	}
}

// checkBlobs finds out whether the blob directory can be used, and on a master how large it is.
func (p *preflight) checkBlobs(v *Verdict) {
	if p.Blobs == "" {
		return
	}
	_, err := os.ReadDir(p.Blobs)
	switch {
	case p.follows && errors.Is(err, fs.ErrNotExist): // watch makes it
	case err != nil:
		v.find(Critical, "check that the blob directory is mounted, and that the user who runs ZEO may read it",
			"the blob directory cannot be read: %s", err)
	case p.follows:
		checkWritable(v, p.Blobs)
	default:
		p.blobBytes = openBlobs(v, p.Blobs, p.Limit/4)
	}
}

// openBlobs opens the blobs of a blob directory, as many as it can within the limit, and returns their size. It adds a
// finding for the first one that cannot be read, or else one that says how many it has opened.
func openBlobs(v *Verdict, dir string, limit time.Duration) (size int64) {
	root, end, opened, some := dir+"/", time.Now().Add(limit), 0, "all" // the slash follows a link
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		name := filepath.Base(path)
		switch {
		case time.Now().After(end):
			some = "the first"
			return fs.SkipAll
		case path != root && d.IsDir() && !strings.HasPrefix(name, "0x"): // tmp, lost+found
			return fs.SkipDir
		case err == nil && d.Type().IsRegular() && strings.HasSuffix(name, ".blob"):
			var n int64
			n, err = readFirstByte(path)
			opened, size = opened+1, size+n
		}
		if errors.Is(err, fs.ErrNotExist) { // a pack has removed it
			return nil
		}
		return err
	})
	switch {
	case err != nil:
		v.find(Critical, "run the backup as the user that runs ZEO, or as one who may read all blobs",
			"a blob cannot be read: %s", err)
	case opened == 0 && some == "all":
		v.find(OK, "", "%s has no blob yet", dir)
	default:
		v.find(OK, "", "%s: %s blobs can be read (%d)", dir, some, opened)
	}
	return size
}

// readFirstByte shows that a file can be read, and returns its size.
func readFirstByte(path string) (size int64, err error) {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if _, err := f.Read(make([]byte, 1)); err != nil && err != io.EOF {
		return 0, err
	}
	return f.Seek(0, io.SeekEnd)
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
