package history

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Bounds of what is read. An entry beyond them is corrupt: no site meets them, and no sum of numbers that are within
// them overflows.
const (
	MaxEpoch  = 99_999        // five digits in a name
	MaxLeap   = 1_000         // a promotion raises the epoch by at most this
	MaxNumber = 9_999_999_999 // ten digits in a name
)

// Dir is the directory of a repository that holds the entries.
const Dir = "log"

const (
	epochDigits  = 5
	numberDigits = 10
)

// Name is the place of an entry in a log. It says nothing of the content: two logs may have different entries of one
// name. The zero Name names nothing.
type Name struct {
	Epoch  int   `json:"epoch"`
	Number int64 `json:"number"`
}

// ParseName parses the file name of an entry, as in "00001-0000000042": five digits of the epoch, from 1, and ten of
// the number. It refuses every other form.
func ParseName(s string) (Name, error) {
	epoch, number, ok := strings.Cut(s, "-")
	if !ok || len(epoch) != epochDigits || len(number) != numberDigits || !digits(epoch) || !digits(number) {
		return Name{}, fmt.Errorf("%.80q is not an entry name such as 00001-0000000042", s)
	}
	e, _ := strconv.Atoi(epoch) // digits, and too few to overflow
	n, _ := strconv.ParseInt(number, 10, 64)
	name := Name{e, n}
	return name, name.Validate()
}

func digits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return true
}

// Validate checks the bounds.
func (n Name) Validate() error {
	switch {
	case n.Epoch < 1 || n.Epoch > MaxEpoch:
		return fmt.Errorf("epoch %d: epochs count from 1 to %d", n.Epoch, MaxEpoch)
	case n.Number < 0 || n.Number > MaxNumber:
		return fmt.Errorf("number %d: numbers count from 0 to %d", n.Number, MaxNumber)
	}
	return nil
}

// String returns the file name of the entry.
func (n Name) String() string {
	return fmt.Sprintf("%0*d-%0*d", epochDigits, n.Epoch, numberDigits, n.Number)
}

// Path returns the path of the entry within a repository.
func (n Name) Path() string { return Dir + "/" + n.String() }

// Compare orders names by epoch, then by number. It says nothing of two histories: see Ref.
func (n Name) Compare(o Name) int {
	switch {
	case n == o:
		return 0
	case n.Epoch < o.Epoch || n.Epoch == o.Epoch && n.Number < o.Number:
		return -1
	}
	return 1
}

// Next returns the name that follows in the epoch.
func (n Name) Next() Name { return Name{n.Epoch, n.Number + 1} }

// Zero returns the name of the first entry of the epoch.
func (n Name) Zero() Name { return Name{n.Epoch, 0} }

// Hash is the SHA-256 of the bytes of an entry. The zero Hash means that it is not known.
type Hash [sha256.Size]byte

// HashOf returns the hash of the bytes of an entry.
func HashOf(b []byte) Hash { return sha256.Sum256(b) }

// String returns the hash as sha256sum prints it.
func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// MarshalText returns the hash as sha256sum prints it.
func (h Hash) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (h *Hash) UnmarshalText(text []byte) error {
	if b, err := hex.DecodeString(string(text)); err != nil || copy(h[:], b) != len(h) || len(b) != len(h) {
		return fmt.Errorf("hash %.80q: want %d hexadecimal digits", text, 2*len(h))
	}
	return nil
}

// Ref identifies an entry: its name, and the hash of its bytes. As every entry names the Ref of the one before it,
// two logs that have the same Ref have, short of malice, the same history up to there, also across holes. The zero
// Ref means that there is none.
type Ref struct {
	Name
	SHA256 Hash `json:"sha256"`
}

// Validate checks the bounds, and that the hash is known.
func (r Ref) Validate() error {
	if r.SHA256 == (Hash{}) {
		return errors.Join(r.Name.Validate(), errors.New("no hash"))
	}
	return r.Name.Validate()
}
