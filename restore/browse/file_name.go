package browse

import (
	"cmp"
	"fmt"
	"path"
	"strings"
	"unicode"

	"zodbrepl/restore/browse/content"
)

// maxName leaves room for a number and an extension in the 255 bytes of a file name.
const maxName = 180

// SafeFileName returns a file name for any text. It is neither hidden nor an option, and has %XX for what is unsafe.
func SafeFileName(text, extension string) string {
	return cmp.Or(escape(text, ".-~ ", maxName), "_") + escape(extension, "", 40)
}

func escape(text, notFirst string, limit int) string {
	var b strings.Builder
	for i, r := range text {
		switch {
		case b.Len() >= limit:
			return b.String()
		case unicode.IsPrint(r) && !strings.ContainsRune(`/\:*?"<>|`, r) &&
			(i > 0 || !strings.ContainsRune(notFirst, r)):
			b.WriteRune(r)
		default:
			for _, c := range []byte(string(r)) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
	}
	return b.String()
}

// FileName returns the two parts of the name for a file of an item. Neither is safe yet. isMain: the file is the item
// itself.
func FileName(item Item, f content.File, isMain bool) (name, extension string) {
	name, extension = item.Name, f.Extension()
	if own := path.Ext(item.Name); !isMain {
		name += "." + f.Field
	} else if own != item.Name && len(own) <= 8 && (extension == "" || f.HasExtension(own)) {
		name, extension = strings.TrimSuffix(item.Name, own), own
	}
	return name, extension
}

// ItemFile is a field that a dump can write, and a file name that no other item gets.
type ItemFile struct{ Field, Name string }

// NewItemFile returns a file of an item, with the oid in its name. isMain is that of FileName.
func NewItemFile(item Item, f content.File, isMain bool) ItemFile {
	name, extension := FileName(item, f, isMain)
	return ItemFile{Field: f.Field, Name: SafeFileName(name, fmt.Sprintf("-%x%s", uint64(item.OID), extension))}
}
