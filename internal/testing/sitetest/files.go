package sitetest

import (
	"compress/gzip"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"zodbrepl/internal/testing/s3test"
)

// file is a file, a directory or an object. Its path is relative to the site, and begins with that of its copy.
type file struct {
	s3test.Object
	*decoded
	info fs.FileInfo // nil in the bucket
}

func (f file) isDir() bool { return f.info != nil && f.info.IsDir() }

// decoded is what stored bytes contain.
type decoded struct {
	plain    string // decrypted
	raw      string // also decompressed; of a patch, its steps
	payloads []string
}

func (s *site) decode(stored string) *decoded {
	d := s.decoded[stored]
	if d != nil {
		return d
	}
	d = &decoded{plain: stored}
	if strings.HasPrefix(stored, "age-encryption.org/") {
		d.plain = readAll(age.Decrypt(strings.NewReader(stored), s.identities...))
	}
	if d.raw = d.plain; strings.HasPrefix(d.plain, "\x1f\x8b") {
		d.raw = readAll(gzip.NewReader(strings.NewReader(d.plain)))
	} else if IsPatch(d.plain) {
		d.raw = readAll(gzip.NewReader(strings.NewReader(d.plain[patchHeader:])))
	}
	d.payloads = payloads.FindAllString(d.raw, -1)
	s.decoded[stored] = d
	return d
}

func readAll(r io.Reader, err error) string {
	var b []byte
	if err == nil {
		b, err = io.ReadAll(r)
	}
	if err != nil {
		return "unreadable: " + err.Error()
	}
	return string(b)
}

// path returns where a file is now.
func (s *site) path(name string) string {
	if rest, ok := strings.CutPrefix(name, directory); ok && s.down == directory {
		name = unmounted + rest
	} else if ok {
		name = s.mountPoint + rest
	}
	return filepath.Join(s.root, name)
}

// scan reads the files that have changed. The kernel has dated them by the real clock, so they get the simulated time.
// Each new file must be documented.
func (s *site) scan() {
	files, now := make(map[string]file, len(s.files)), time.Now()
	var walk func(dir string)
	walk = func(dir string) {
		entries, err := os.ReadDir(s.path(dir))
		s.must(err)
		for _, e := range entries {
			name := dir + e.Name()
			info, err := e.Info()
			s.must(err)
			f := s.files[name]
			if !os.SameFile(info, f.info) || !info.ModTime().Equal(f.Written) {
				if f.Written = info.ModTime(); f.Written.After(now) {
					f.Written = now
					s.must(os.Chtimes(s.path(name), now, now))
				}
				if !e.IsDir() {
					f.Content = s.read(name)
				}
				f.info, f.decoded = info, s.decode(f.Content)
			}
			if files[name] = f; e.IsDir() {
				walk(name + "/")
			}
		}
	}
	for _, dir := range []string{s.master + "/", s.standby + "/", directory} {
		walk(dir)
	}
	s.store.With(func(c *s3test.Contents) {
		for key, o := range c.Objects {
			files[key] = file{Object: o, decoded: s.decode(o.Content)}
		}
	})
	for name, f := range files {
		if _, isKnown := s.files[name]; !isKnown && !f.isDir() {
			s.checkDocumented(name)
		}
	}
	s.files = files
}

func (s *site) read(name string) string {
	b, err := os.ReadFile(s.path(name))
	s.must(err)
	return string(b)
}

// write keeps the inode of a file that exists.
func (s *site) write(name, content string) {
	s.must(os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	_ = os.Chmod(s.path(name), 0o640) // a blob is read-only
	s.must(os.WriteFile(s.path(name), []byte(content), 0o640))
}

// put sets a file with its time and mode, as a faulty disk changes it.
func (s *site) put(name string, f file) {
	delete(s.files, name)
	switch {
	case f.info == nil:
		s.store.With(func(c *s3test.Contents) { c.Objects[name] = f.Object })
		return
	case f.isDir():
		s.must(os.MkdirAll(s.path(name), 0o755))
	default:
		s.write(name, f.Content)
	}
	s.must(os.Chmod(s.path(name), f.info.Mode()))
	s.must(os.Chtimes(s.path(name), f.Written, f.Written))
}

func (s *site) remove(name string) {
	s.store.With(func(c *s3test.Contents) { delete(c.Objects, name) })
	s.must(os.RemoveAll(s.path(name)))
}
