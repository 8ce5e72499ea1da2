// Package textfile reads text as editors save it. Files that people write go through it; stored files never do.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
)

// Decode converts UTF-16 with a byte order mark to UTF-8, and the line ends of a file that has only CR to LF. It drops
// a mark at the beginning of any line, as joined files have them. All other bytes stay, also invalid ones.
func Decode(content []byte) []byte {
	const mark = "\ufeff"
	text, err := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Bytes(content)
	if err != nil || bytes.ContainsRune(text, '\ufffd') { // no UTF-16, or not all of it
		text = content
	}
	if !bytes.ContainsRune(text, '\n') {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return bytes.ReplaceAll(bytes.TrimPrefix(text, []byte(mark)), []byte("\n"+mark), []byte("\n"))
}

// EncodeLike returns a text in the encoding of the content to which it is to be appended.
func EncodeLike(content []byte, text string) []byte {
	for mark, order := range map[string]unicode.Endianness{
		"\xff\xfe": unicode.LittleEndian, "\xfe\xff": unicode.BigEndian} {
		if bytes.HasPrefix(content, []byte(mark)) {
			text, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().String(text) // it has every character
		}
	}
	return []byte(text)
}

// maxFile is far more than any file that a person writes, and far less than a Data.fs that was given by mistake.
const maxFile = 16 << 20

// Read returns the decoded content of a file.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(content) > maxFile {
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxFile)
	}
	return Decode(content), err
}
