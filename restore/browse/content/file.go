package content

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/graph"
)

// File is an uploaded file, an image or a text.
type File struct {
	Field           string
	Name, MediaType string // as the database has them; may be empty
	Size            int64  // as the database states it; -1: it does not
	// Blob has the content, unless its TID is 0.
	Blob struct {
		OID filestorage.OID
		TID filestorage.TID
	}

	data    graph.Value // a string, or the reference to the first of a chain of them
	isJSON  bool        // data is any plain value
	class   string      // of the record that describes it
	isTyped bool        // somebody has typed it
	isScale bool        // it is a scaled copy of an image
	// mayBeUnset: it is a field that has no file name. Archetypes stores one also if nobody has filled it in.
	mayBeUnset bool
}

// IsUnset reports whether a file that turns out to have a size was neither written nor uploaded. An empty upload has
// a name, or is an item of its own.
func (f File) IsUnset(size int64) bool { return f.mayBeUnset && size == 0 }

// IsTyped reports whether the file is a text that was typed, and no upload.
func (f File) IsTyped() bool { return f.isTyped }

// IsImage reports whether the media type is that of an image.
func (f File) IsImage() bool { return strings.HasPrefix(f.MediaType, "image/") }

// IsBlob reports whether the content is in a blob, and not in records.
func (f File) IsBlob() bool { return f.Blob.TID != 0 }

// String returns the type, the size, and the name or the beginning of the file.
func (f File) String() string {
	parts := []string{f.MediaType}
	if f.Size >= 0 {
		parts = append(parts, units.Bytes(f.Size))
	}
	if long, ok := f.data.V.(*pickle.Long); f.Name != "" {
		parts = append(parts, "file "+strconv.Quote(f.Name))
	} else if ok {
		parts = append(parts, fmt.Sprintf("%.60q...", long.Head))
	} else if f.data.V != nil {
		parts = append(parts, Format(f.data, nil))
	}
	if f.IsBlob() {
		parts = append(parts, fmt.Sprintf("blob with oid %#x", uint64(f.Blob.OID)))
	}
	return strings.TrimPrefix(strings.Join(parts, ", "), ", ")
}

// sources are the types that have their text in an attribute. The beginning of a class, or a portal_type, selects one.
var sources = []struct{ kind, field, mediaType string }{
	{"Products.PageTemplates.", "_text", "text/html"},
	{"five.customerize.", "_text", "text/html"},
	{"Products.PythonScripts.", "_body", "text/x-python"},
	{"OFS.DTML", "raw", "text/html"},
	{"Products.ZSQLMethods.", "src", "text/plain"},
	{"Link", "remoteUrl", "text/plain"},
}

// mainFields are Plone's names of the field that is the item itself, by their precedence.
var mainFields = []string{"file", "blocks", "text", "image"}

// HasMainFile reports whether the first of the files is the item itself.
func (it *Item) HasMainFile() bool {
	return len(it.Files) == 1 || len(it.Files) > 1 && slices.Contains(mainFields, it.Files[0].Field)
}

func (it *Item) readFiles() {
	if f, ok := it.fileOf(it.Value, true); ok {
		f.mayBeUnset = false
		it.Files = []File{f}
		return
	}
	for _, s := range sources {
		if strings.HasPrefix(it.Class(), s.kind) || it.Text("portal_type") == s.kind {
			if f, ok := it.Field(s.field); ok {
				f.MediaType = cmp.Or(it.Text("content_type"), s.mediaType)
				f.isTyped = true
				it.Files = append(it.Files, f)
			}
		}
	}
	for _, a := range it.Attributes {
		if a.isOwn() && a.Name != "_tree" {
			it.addFile(a.Name, a.Value)
		}
	}
	it.addPage()
	it.addArchetypes()
	it.setScalesAside()
	rank := func(f File) uint { return uint(slices.Index(mainFields, f.Field)) } // -1 is the last
	slices.SortStableFunc(it.Files, func(a, b File) int { return cmp.Compare(rank(a), rank(b)) })
}

// archetypesField begins the key of an annotation that is a field.
const archetypesField = "Archetypes.storage.AnnotationStorage-"

// addArchetypes adds the fields that Archetypes keeps among the annotations.
func (it *Item) addArchetypes() {
	held, ok := it.Item(annotations)
	if !ok || it.Text("_at_uid") == "" {
		return
	}
	err := it.walk.Aside().Entries(it.follow(held), nil, func(key any, v graph.Value) bool {
		name, _ := key.(string)
		if field, ok := strings.CutPrefix(name, archetypesField); ok {
			it.addFile(field, v)
		}
		return len(it.Files) < MaxEntries
	})
	it.Unread = cmp.Or(it.Unread, err)
}

// follow returns the state to which a value refers, and any other value as it is.
func (it *Item) follow(x graph.Value) graph.Value {
	oid, ok := x.Strong()
	if !ok {
		return x
	}
	x, err := it.walk.Aside().Object(oid)
	it.Unread = cmp.Or(it.Unread, err)
	return x
}

func (it *Item) addFile(field string, x graph.Value) {
	oid, refers := x.Strong()
	if f, ok := it.fileOf(it.follow(x), refers); ok {
		if f.Field = field; refers {
			it.use(oid)
		}
		it.Files = append(it.Files, f)
	}
}

// fileOf recognizes a file. isState: the value is the whole state of its record.
func (it *Item) fileOf(x graph.Value, isState bool) (f File, ok bool) {
	f = File{Field: "data", Name: x.Text("filename"), Size: -1, class: x.Class(),
		MediaType: x.Text("contentType", "content_type", "_mimeType", "mimetype")}
	isBlob := func(x graph.Value) bool {
		if x.Class() == "ZODB.blob.Blob" {
			f.Blob.OID, f.Blob.TID = x.Record().OID, x.Record().TID
			it.use(f.Blob.OID)
		}
		return f.IsBlob()
	}
	if isState && isBlob(x) {
		return f, true
	}
	if holder, ok := x.Item("_raw_holder"); ok { // a RichTextValue
		if oid, ok := holder.Strong(); ok {
			it.use(oid)
		}
		f.data, _ = it.follow(holder).Item("value")
		f.Size, ok = f.data.Size()
		f.isTyped = true
		f.mayBeUnset = true
		return f, ok
	}
	if _, isContent := x.Item("portal_type"); isContent && !strings.HasPrefix(x.Class(), "OFS.") {
		return f, false
	}
	for _, name := range []string{"size", "_size"} {
		stated, _ := x.Item(name)
		if size, ok := stated.V.(int64); ok && size >= 0 {
			f.Size = size
		}
	}
	_, isOfZope := x.Item("content_type")
	_, isOfPlone := x.Item("contentType")
	for _, f.Field = range []string{"_blob", "blob", "raw", "_data", "data"} {
		f.data, _ = x.Item(f.Field)
		_, refers := f.data.Strong()
		_, isString := f.data.Size()
		if strings.HasSuffix(f.Field, "blob") {
			ok = refers && isBlob(it.follow(f.data))
		} else {
			ok = (isString || refers) && f.Size >= 0 && (isOfZope || isOfPlone || f.MediaType != "")
		}
		if ok {
			if size, isString := f.data.Size(); isString { // Archetypes counts characters
				f.Size = size
			}
			if f.IsBlob() {
				f.data = graph.Value{} // it would keep the outline in memory
			}
			_, hasNameField := x.Item("filename")
			f.isTyped = f.Field == "raw" && f.Name == ""
			f.mayBeUnset = f.Name == "" && (f.isTyped || hasNameField)
			return f, true
		}
	}
	return f, false
}

// Write writes a file that is not a blob. Text is UTF-8, as in the record.
func (f File) Write(w *graph.Walk, to io.Writer) error {
	if f.isJSON {
		return writeJSON(w, to, f.data)
	}
	if _, ok := f.data.Size(); ok {
		return w.WriteString(to, f.data)
	}
	var seen filestorage.Index
	for next := f.data; next.V != nil; { // Zope's Pdata, and Plone's FileChunk
		oid, ok := next.Strong()
		if _, again := seen.Get(oid); again || !ok {
			return fault.New(fault.Corrupt, "the part of the file with oid %s leads to no new part", next.Record().OID)
		}
		seen.Set(oid, 1)
		chunk, err := w.Object(oid)
		if err != nil {
			return err
		}
		data, ok := chunk.Item("data")
		if !ok {
			data, _ = chunk.Item("_data")
		}
		if _, ok := data.Size(); !ok {
			return fault.New(nil, "the object with oid %s (%s) is no known part of a file", oid, chunk.Class())
		}
		if err := w.WriteString(to, data); err != nil {
			return err
		}
		next, _ = chunk.Item("next")
	}
	return nil
}
