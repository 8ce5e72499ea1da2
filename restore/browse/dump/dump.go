package dump

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Options say what Write writes, and where.
type Options struct {
	// Field selects a file or a string of the object, or else of each item below it. "": the known files.
	Field string
	// Output is a new name, or a directory that gets one. With "", one file goes to Stdout.
	Output string
	Stdout io.Writer
}

// Result is the result of Write.
type Result struct {
	browse.Answer
	Output    string `json:"output,omitempty"`
	Field     string `json:"field,omitempty"` // "": the output is a directory
	MediaType string `json:"media_type,omitempty"`
	Files     int64  `json:"file_count"`
	Size      int64  `json:"size_bytes"`
	// Verified counts the files that match a hash of the backups.
	Verified int64 `json:"verified_file_count"`
	// Skipped are the first items that have no known file, and no members.
	Skipped      []string `json:"skipped_paths"`
	SkippedCount int64    `json:"skipped_count"`
}

// Write writes a file of an object, or a directory with those of all items below it. A file that cannot be read is
// left out of a directory. After an error there is no output.
func Write(ctx context.Context, r browse.Request, o Options) (Result, error) {
	r.UsesIndex = true
	r.NeedsIntact = true
	d := &dump{options: o, meter: meter{tell: r.Progress}, count: r.Count}
	isInto := false
	if o.Output != "" {
		fi, err := os.Stat(o.Output)
		isInto, d.Output = err == nil && fi.IsDir(), filepath.Clean(o.Output)
		if err := checkOutput(r, d.Output, isInto); err != nil {
			return Result{}, err
		}
	}
	if !isInto {
		d.extension = filepath.Ext(d.Output)
	}
	s := browse.NewSearch(r, &d.Answer)
	s.GoesOn = true
	s.NotesNamesakes = true
	err := s.Once(ctx, func(f *timeline.File, found *graph.Found) error {
		d.file, d.view, d.isZope, d.downloaded = f, found.View, found.IsZope, s.Name.Field
		d.SkipLogins() // the result has no user of an item
		item := browse.ItemAt(found)
		item.Name, item.Path = cmp.Or(item.Name, browse.OIDName(item.OID)), d.Name()
		return d.run(ctx, item, isInto)
	})
	return d.Result, err
}

func checkOutput(r browse.Request, output string, isInto bool) error {
	dir := output
	if !isInto {
		dir = filepath.Dir(output)
	}
	if source := cmp.Or(r.Repository, r.BlobStore); source != nil {
		one, err1 := os.Stat(dir)
		other, err2 := os.Stat(repository.DirectoryOf(source))
		if err1 == nil && err2 == nil && os.SameFile(one, other) {
			return fault.New(fault.Usage, "output %s is in the repository itself", output).
				Remedy("give another directory with -o")
		}
	}
	if isInto {
		return nil
	}
	return checkNewPath(output)
}

type dump struct {
	Result
	options        Options
	meter          meter
	count          func(done, total int64)
	visited        int64
	unlisted       error // why the last blobs were not looked up
	file           *timeline.File
	view           graph.View
	isZope         bool
	downloaded     string   // the field in an address from a browser
	extension      string   // of the output, unless that is an existing directory
	unknownLayouts []string // the first notes about those, for an error
	out            *stagedOutput
	seen           filestorage.Index
	pending        []task // of blobs, which are looked up together
}

// task is a file to write.
type task struct {
	content.File
	path, dir, name, extension string
	changed                    time.Time
	isOptional                 bool // nobody has asked for this field
}

// isDropped reports whether a file that turns out to have a size is left out.
func (t task) isDropped(size int64) bool { return t.isOptional && t.IsUnset(size) }

func newTask(item browse.Item, f content.File, isMain bool, dir string) task {
	t := task{File: f, path: item.Path, dir: dir, changed: item.LastChange.Time}
	t.name, t.extension = browse.FileName(item, f, isMain)
	return t
}

func (d *dump) run(ctx context.Context, item browse.Item, isInto bool) (err error) {
	c := d.readItem(ctx, &item)
	if c == nil {
		return d.Worst()
	}
	f, isFile, err := d.choose(ctx, c)
	if err != nil {
		return err
	}
	t := task{name: item.Name}
	if isFile {
		t, d.Field, d.MediaType = newTask(item, f, true, "."), f.Field, f.MediaType
		d.warnOfMembers(item.Path, c)
	}
	if d.Output == "" {
		return d.print(ctx, t)
	} else if isInto {
		d.Output = filepath.Join(d.Output, browse.SafeFileName(t.name, t.extension))
	}
	if d.out, err = beginOutput(d.Output); err != nil {
		return err
	}
	defer d.out.Close()
	var name string
	if isFile {
		var unread error
		name, unread, err = d.write(ctx, t, d.describe(ctx, t))
		err = cmp.Or(err, unread)
	} else if name, err = d.out.Mkdir(".", "top"); err == nil {
		item.Name = "index"
		if err = d.folder(ctx, item, name, 0); err == nil {
			err = cmp.Or(d.add(ctx, item, c, name), d.flush(ctx))
		}
		d.warnOfTexts(item.Path, c, d.Files == 0)
		if err == nil && d.Files == 0 && (d.SkippedCount > 0 || d.IsPartial) {
			err = cmp.Or(d.Worst(), d.noFile(c, "neither it nor an item below it has "+d.wanted()))
		}
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return fault.New(nil, "").Because(err).Keeping("nothing was written")
	}
	return d.out.Publish(ctx, name)
}

// readItem is Answer.ReadItem, and names the attributes that may have further files.
func (d *dump) readItem(ctx context.Context, item *browse.Item) *content.Item {
	c := d.ReadItem(ctx, d.view, item, d.isZope, content.Thorough)
	if !item.IsTool { // that is named as skipped
		d.WarnOfOmissions(item.Path, c)
	}
	notes := d.WarnOfUnlisted(ctx, d.view, item.Path, item.OID, d.isZope)
	if len(d.unknownLayouts) < 5 {
		d.unknownLayouts = append(d.unknownLayouts, notes...)
	}
	return c
}

// metadata are the texts about an item that most folders have.
var metadata = []string{"description", "rights", "subject", "creators", "contributors"}

// warnOfTexts names the texts of a folder that has no file. Any other item without a file is listed as skipped.
func (d *dump) warnOfTexts(path string, c *content.Item, withMetadata bool) {
	if d.options.Field != "" || c.IsTool || len(filledFiles(c.Files)) > 0 {
		return
	}
	for _, name := range c.OtherTexts() {
		if withMetadata || !slices.Contains(metadata, name) {
			d.Warn("%s: its text in the field %s is left out; dump it with --field", graph.Typable(path),
				fault.Quote(name))
		}
	}
}

// warnOfMembers names the members of an item that does not become a directory.
func (d *dump) warnOfMembers(path string, c *content.Item) {
	for _, name := range c.LinkedItems() {
		d.Warn("%s is left out: it is an item of its own; dump it by its path", graph.Typable(graph.Join(path, name)))
	}
}

// folder writes the members of an item into a directory. Its error is one of writing.
func (d *dump) folder(ctx context.Context, folder browse.Item, dir string, depth int) error {
	d.seen.Set(folder.OID, 1)
	for m, err := range d.view.Members(ctx, folder.OID, d.isZope) {
		if d.AddProblem(folder.Path, err); err != nil {
			continue
		}
		m.Name = browse.NameOf(m)
		item := browse.Item{Name: m.Name, Path: graph.Join(folder.Path, m.Name), OID: m.OID}
		if _, again := d.seen.Get(m.OID); m.IsValue {
			d.Warn("%s is left out: it is a plain value; show prints the oids of the objects in it", item.Path)
		} else if again || !d.view.Contains(ctx, folder.OID, m, d.isZope) {
			d.Warn("%s is left out: it leads to an object that has its place elsewhere", item.Path)
		} else if err := cmp.Or(ctx.Err(), d.member(ctx, item, dir, depth)); err != nil {
			return err
		}
	}
	return nil
}

func (d *dump) member(ctx context.Context, item browse.Item, dir string, depth int) error {
	if d.visited++; d.count != nil && d.visited%256 == 0 {
		d.count(d.visited, max(d.visited+1, int64(d.view.Slots())))
	}
	c := d.readItem(ctx, &item)
	switch {
	case c == nil:
		return nil
	case !d.isFolder(ctx, c):
		d.warnOfMembers(item.Path, c)
		if len(d.filesOf(c)) > 0 || c.Unread != nil {
			break
		}
		if d.SkippedCount++; d.SkippedCount <= browse.MaxListed {
			d.Skipped = append(d.Skipped, item.Path)
		}
	case depth == browse.MaxDepth:
		d.AddProblem(item.Path, browse.ErrTooDeep)
	default:
		d.warnOfTexts(item.Path, c, false)
		inner, err := d.out.Mkdir(dir, item.Name)
		if err == nil {
			err = d.folder(ctx, item, inner, depth+1)
		}
		if dir, item.Name = inner, "index"; err != nil {
			return err
		}
	}
	return d.add(ctx, item, c, dir)
}

// filesOf returns the files of an item in a directory.
func (d *dump) filesOf(c *content.Item) []content.File {
	if d.options.Field == "" {
		return c.AllFiles()
	}
	if f, ok := c.Field(d.options.Field); ok {
		return []content.File{f}
	}
	return nil
}
