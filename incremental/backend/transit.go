package backend

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// TransitName returns the name under which a sender puts a file before it publishes it as name. sum identifies the
// content, and sender is 16 hexadecimal digits. So other bytes never mix with these, whoever sends at the same time.
func TransitName(name string, sum [sha256.Size]byte, sender string) string {
	return fmt.Sprintf("%s.%x.%s", name, sum, sender)
}

// FinalName undoes TransitName. Any other name is its own final name, and has a sum of zeros.
func FinalName(transit string) (name string, sum [sha256.Size]byte) {
	const senderDigits = 16
	end := len(transit) - len("..") - 2*sha256.Size - senderDigits
	if end < 1 || transit[end] != '.' {
		return transit, sum
	}
	digits, sender, _ := strings.Cut(transit[end+1:], ".")
	b, err := hex.DecodeString(digits + sender)
	if err != nil || len(sender) != senderDigits {
		return transit, sum
	}
	return transit[:end], [sha256.Size]byte(b)
}
