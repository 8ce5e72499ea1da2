// Package textfile reads text as editors save it. Files that people write go through it; stored files never do.
package textfile

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns text as UTF-8 without a byte order mark, in which each line ends with LF. Without a mark of UTF-16,
// all other bytes stay, also invalid ones.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // invalid UTF-16 becomes U+FFFD
	return []byte(lineEnds.Replace(string(text)))
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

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
