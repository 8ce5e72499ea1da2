package dump

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/content"
)

// choose returns the file that is meant. isFile is false for a directory.
func (d *dump) choose(ctx context.Context, c *content.Item) (f content.File, isFile bool, err error) {
	isFolder := d.Output != "" && d.isFolder(ctx, c)
	if field := d.options.Field; field != "" {
		if f, isFile = c.Field(field); !isFile && !isFolder {
			err = cmp.Or(c.Unread, d.noFile(c, "it does not have "+d.wanted()))
		}
		return f, isFile, err
	}
	files := c.AllFiles()
	if i := slices.IndexFunc(files, func(f content.File) bool { return f.Field == d.downloaded }); i >= 0 {
		return files[i], true, nil
	}

	f, isFile = d.fileOfExtension(c, isFolder)
	switch {
	case !isFile && isFolder:
		if content.MediaTypeOf(d.extension) != "" {
			d.Warn("%s is a directory: the item is a folder, and has no such file of its own", filepath.Base(d.Output))
		}
		return f, false, nil
	case c.Unread != nil: // that part may be the file
		return f, false, fault.New(nil, "%s", d.Name()).Because(c.Unread).Keeping("nothing was written")
	case c.Files == nil && d.isFolder(ctx, c):
		return f, false, fault.New(fault.Usage, "%s is a folder", d.Name()).Remedy("name a new directory with -o")
	case len(files) == 0 && c.HasEmptyText():
		return f, false, fault.New(nil, "cannot dump %s: it has no file, and its text is empty", d.Name()).
			Keeping("nothing was written").Remedy("show --history --diff lists what it had before")
	case len(files) == 0:
		return f, false, d.noFile(c, "it does not have "+d.wanted())
	case !isFile:
		f, isFile = mainFile(c)
	}
	if !isFile {
		return f, false, d.noFile(c, "it has several files")
	}
	d.warnOfTheRest(ctx, c, f)
	return f, true, nil
}

// fileOfExtension returns the file that suits the extension of the output best. ok is false if none does.
func (d *dump) fileOfExtension(c *content.Item, isFolder bool) (_ content.File, ok bool) {
	if d.extension == "" || isFolder && c.Files == nil {
		return content.File{}, false
	}

	hasExtension := func(f content.File) bool { return f.HasExtension(d.extension) }
	filled := filledFiles(c.Files)
	i := slices.IndexFunc(filled, hasExtension)
	if i >= 0 {
		return filled[i], true
	}

	mediaType := content.MediaTypeOf(d.extension)
	if mediaType == "text/html" && c.IsPage() {
		return d.pageAsHTML(c), true
	}

	uploads := slices.DeleteFunc(slices.Clone(c.Listed), func(f content.File) bool { return f.Name == "" })
	for _, choice := range []struct {
		files []content.File
		suits func(content.File) bool
	}{
		{uploads, hasExtension},
		{c.Files, hasExtension},
		{filled, func(f content.File) bool { return isOfKind(f, mediaType) && (isFolder || filled[0].IsTyped()) }},
	} {
		i := slices.IndexFunc(choice.files, choice.suits)
		if i >= 0 {
			return choice.files[i], true
		}
	}
	return content.File{}, false
}

// isOfKind reports whether a file and a media type are both of a text, or both of an image.
func isOfKind(f content.File, mediaType string) bool {
	if strings.HasPrefix(mediaType, "image/") {
		return f.IsImage()
	}
	return f.IsTyped() && strings.HasPrefix(mediaType, "text/")
}

func (d *dump) pageAsHTML(c *content.Item) content.File {
	f, err := c.PageAsHTML()
	d.NotePageText(d.Name(), err)
	d.Warn("the page stores blocks, so the HTML has only their text, without links, images and formatting; " +
		"-o NAME.json writes the whole blocks, which can be put back")
	return f
}

func filledFiles(files []content.File) []content.File {
	return slices.DeleteFunc(slices.Clone(files), func(f content.File) bool { return f.IsUnset(f.Size) })
}

// mainFile returns the file that is the item itself. ok is false if several may be that.
func mainFile(c *content.Item) (_ content.File, ok bool) {
	files := c.AllFiles()
	if len(files) == 1 || c.HasMainFile() {
		return files[0], true
	}
	filled := filledFiles(files)
	if len(filled) == 1 {
		return filled[0], true
	}
	return content.File{}, false
}

// warnOfTheRest names what an item has besides the one file that is written.
func (d *dump) warnOfTheRest(ctx context.Context, c *content.Item, f content.File) {
	if content.MediaTypeOf(d.extension) != "" && f.Extension() != "" && !f.HasExtension(d.extension) {
		d.Warn("the item has no %s file, and dump does not convert: rename %s so that it ends in %s", d.extension,
			filepath.Base(d.Output), f.Extension())
	}
	for _, other := range filledFiles(c.AllFiles()) {
		if other.Field != f.Field {
			d.Warn("it also has --field %s: %s", fault.Quote(other.Field), other)
		}
	}
	if d.hasMembers(ctx, c) {
		d.Warn("it also has items in it; -o with a name that has no extension writes a directory with all of them")
	}
}

// isFolder reports whether an item becomes a directory.
func (d *dump) isFolder(ctx context.Context, c *content.Item) bool {
	return c.IsFolder() && c.Files == nil || d.hasMembers(ctx, c)
}

func (d *dump) hasMembers(ctx context.Context, c *content.Item) bool {
	if c.IsContainer() || c.Files == nil {
		for m := range d.view.Members(ctx, c.Record().OID, d.isZope) {
			if !m.IsValue {
				return true
			}
		}
	}
	return false
}

func (d *dump) wanted() string {
	if d.options.Field != "" {
		return fmt.Sprintf("a file or a text in a field %q", d.options.Field)
	}
	return "a file or a text of a known type"
}

// noFile returns an error that lists the fields, the files first and then the longest strings.
func (d *dump) noFile(c *content.Item, why string) error {
	fields, next := slices.Collect(c.Fields), fault.Text("choose a field:")
	others := fields[len(c.AllFiles()):]
	slices.SortStableFunc(others, func(a, b content.File) int { return cmp.Compare(b.Size, a.Size) })
	for _, f := range fields[:min(len(fields), 20)] {
		if next = fault.Stepf("%s\n--field %s", next, fault.Text(plain.Line(fault.Quote(f.Field)))); f.Size >= 0 {
			next = fault.Stepf("%s  (%s)", next, fault.Text(units.Bytes(f.Size)))
		}
	}
	if fields == nil {
		next = fault.Text("show prints the attributes of an item, and --field NAME selects one")
	}
	why = strings.Join(append([]string{why}, d.unknownLayouts...), "; ")
	return fault.New(nil, "cannot dump %s (%s): %s", d.Name(), c.Class(), why).Keeping("nothing was written").
		Remedy("%s", next)
}
