// Package config reads the configuration file: settings for all databases, and those of each by its name.
//
//	nice: idle
//	storages:
//	  main:
//	    data: /srv/zeo/Data.fs
//	    targets: [sftp://zodbship@bms2/increments, /mnt/vault/zodb]
//	    keep: {within: 14d, monthly: 12} # the settings keep-within and keep-monthly
//
// A file without "storages" that has data, and repository or from, is one database. Beyond that, what a setting means
// is not known here.
package config

import (
	"cmp"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/xrash/smetrics"
	"go.yaml.in/yaml/v3"

	"zodbrepl/internal/fault"
)

// File is a configuration.
type File struct {
	Path     string
	Storages []Storage          // in their order in the file
	Shared   map[string]Setting // the top level, as it is written; each of Storages has these too
	// SiteConfig is the zeo.conf or zope.conf from which init has written the databases; "": it is not known.
	SiteConfig string

	noSettings string // how a message says that the file has none; "": it has some
}

// WhyNoDatabase returns a sentence about a file without a database, and "" for any other.
func (f File) WhyNoDatabase() string {
	if len(f.Storages) > 0 {
		return ""
	}
	return f.Path + " " + cmp.Or(f.noSettings,
		"has settings, but no database, which needs data and either repository or from")
}

// Storage has the settings of one database: its own, and those for all databases that it does not set itself.
type Storage struct {
	Name     string
	Settings map[string]Setting
	Site     string // the named site that it belongs to; "": the default one
}

// Setting is the value of a setting. Only a list has more than one text.
type Setting struct {
	Values       []string
	Line, Column int  // where the value is in the file, from 1
	Own          bool // it is written inside the database, not at the top level
	List         bool // it is written as a list, so a comma in a text separates nothing
}

// maxFile is the greatest size of a file, in bytes.
const maxFile = 1 << 20

// The limits of a file when each alias is replaced, and each database has the settings for all. A small file can
// exceed them, and the work of every command follows these sizes.
const (
	maxStorages = 10_000
	maxValues   = 200_000
	maxExpanded = 16 << 20 // bytes of the values
)

const storages = "storages"

// Only is the name of the database of a configuration that names none.
const Only = "main"

// Read reads a file in which only the known settings may occur. An error of the kind fault.Usage tells the line and
// the column of what is wrong. A file that everybody may write to is refused: its commands run as whoever reads it.
func Read(path string, known []string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	if fi.Mode()&0o002 != 0 && path != os.DevNull {
		return File{}, fault.New(fault.Usage, "%s is writable by all users", path).
			Remedy("chmod o-w %s", fault.Quote(path))
	}
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return File{}, err
	}
	return Parse(path, b, known)
}

// Parse reads the content of a file.
func Parse(path string, content []byte, known []string) (File, error) {
	if len(content) > maxFile {
		return File{}, fault.New(fault.Usage, "%s has more than %d bytes", path, maxFile)
	}
	root, err := decode(content)
	if err != nil {
		return File{}, fault.New(fault.Usage, "%s", path).Because(err).
			Remedy("correct the YAML: indent with spaces, and put quotes around a value with special characters")
	}
	switch {
	case root != nil && (root.Tag != "!!null" || root.Value != "" || root.Content != nil):
		file, err := reader{path, known, new(size)}.file(root)
		file.SiteConfig = siteConfigOf(content)
		return file, err
	case slices.Contains(content, '#'):
		return File{Path: path, noSettings: "has only comments"}, nil
	}
	return File{Path: path, noSettings: "is empty"}, nil
}

type reader struct {
	path     string
	known    []string
	expanded *size // so far
}

type size struct{ values, bytes, merged int }

// count adds a setting of one database to the expanded size, and fails when that exceeds a limit.
func (r reader) count(s Setting) error {
	r.expanded.values += max(1, len(s.Values))
	for _, value := range s.Values {
		r.expanded.bytes += len(value)
		if !s.List {
			r.expanded.values += strings.Count(value, ",") // each may separate two
		}
	}
	limit, unit := maxValues, "values"
	if r.expanded.bytes > maxExpanded {
		limit, unit = maxExpanded, "bytes"
	} else if r.expanded.values <= maxValues {
		return nil
	}
	return r.wrong(&yaml.Node{Line: s.Line, Column: s.Column}, "the file has more than %d %s when its aliases and "+
		"the settings for all databases are expanded", limit, unit).
		Remedy("shorten this value, or give it to fewer databases")
}

func (r reader) file(root *yaml.Node) (File, error) {
	file, all, hasStorages := File{Path: r.path}, map[string]Setting{}, false
	err := r.each(root, func(key, value *yaml.Node) error {
		if key.Value != storages {
			return r.setting(all, "", key, value)
		}
		hasStorages = true
		return r.each(value, func(key, value *yaml.Node) error {
			if len(key.Value) > maxName || !isName(key.Value) {
				return r.wrong(key, "invalid name %q: use only letters, digits, '-', '_' and '.'", key.Value)
			}
			if len(file.Storages) == maxStorages {
				return r.wrong(key, "the file has more than %d databases", maxStorages).
					Remedy("split it into several files, and select one with --config")
			}
			s := Storage{Name: key.Value, Settings: map[string]Setting{}}
			file.Storages = append(file.Storages, s)
			return r.each(value, func(key, value *yaml.Node) error { return r.setting(s.Settings, "", key, value) })
		})
	})
	if err != nil {
		return File{}, err
	}
	if !hasStorages && all["data"].Values != nil && (all["repository"].Values != nil || all["from"].Values != nil) {
		file.Storages = []Storage{{Name: Only, Settings: map[string]Setting{}}}
	}
	file.Shared = all
	names := slices.Sorted(maps.Keys(all))
	for _, s := range file.Storages {
		for name, value := range s.Settings {
			value.Own = true
			s.Settings[name] = value
		}
		for _, name := range names {
			if _, own := s.Settings[name]; own {
				continue
			}
			if err := r.count(all[name]); err != nil {
				return File{}, err
			}
			s.Settings[name] = all[name]
		}
		// An empty list takes back what is set for all.
		maps.DeleteFunc(s.Settings, func(_ string, value Setting) bool { return len(value.Values) == 0 })
	}
	return file, nil
}

// maxName is the greatest length of the name of a database. In the expression it would slow the start of the program.
const maxName = 61

// isName reports whether a text has only letters, digits, '.', '-' and '_', and begins with a letter or digit.
func isName(text string) bool { return plainName().MatchString(text) }

var plainName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]*$`) })

// setting adds the value of a setting, or the settings of a map, whose names begin with that of the map.
func (r reader) setting(to map[string]Setting, prefix string, key, value *yaml.Node) error {
	name := prefix + key.Value
	group := func(known string) bool { return strings.HasPrefix(known, name+"-") }
	if value.Kind == yaml.MappingNode && prefix == "" && slices.ContainsFunc(r.known, group) {
		return r.each(value, func(key, value *yaml.Node) error { return r.setting(to, name+"-", key, value) })
	}
	if !slices.Contains(r.known, name) {
		err := r.wrong(key, "there is no setting %s", strings.Trim(strconv.QuoteToASCII(name), `"`))
		if name == "keep" {
			return r.wrong(key, "keep needs a rule").Remedy("write keep: {within: 30d}, or keep: {daily: 30}")
		}
		usual := map[string]string{"blob-dir": "blobs", "path": "data", "retention": "keep"}[name]
		if like := cmp.Or(usual, Closest(strings.ToLower(name), append(r.known, storages))); like != "" {
			err = err.Remedy("did you mean %s?", like)
		}
		return err
	}
	if _, ok := to[name]; ok {
		return r.wrong(key, "%s is given twice", name).Remedy("remove one of the two")
	}
	s := Setting{Line: value.Line, Column: value.Column, List: value.Kind == yaml.SequenceNode}
	for _, item := range items(value) {
		if item = unaliased(item); !isText(item) {
			return r.wrong(item, "%s has no value: expected a string or a list of strings", name)
		}
		s.Values = append(s.Values, item.Value)
	}
	to[name] = s
	return r.count(s)
}

// Closest returns the name of a setting or an option that is most like a mistyped one, "" if none is like it.
func Closest(name string, names []string) (best string) {
	most := 0.8
	for _, known := range names {
		if d := smetrics.JaroWinkler(name, known, 0.7, 4); d > most {
			best, most = known, d
		}
	}
	return best
}

func (r reader) wrong(n *yaml.Node, format string, args ...any) *fault.Error {
	return fault.New(fault.Usage, "%s:%d:%d: "+format, append([]any{r.path, n.Line, n.Column}, args...)...)
}
