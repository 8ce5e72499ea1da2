// Package strictjson decodes the JSON documents that decide what may be written: entries, states and the headers of
// journals. A document that is not exactly what its reader knows is refused, so that the reader overlooks nothing in
// it. WithLists prepares a value for readers that are as strict.
package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Decode decodes doc, which must be one JSON object, into v. It refuses fields that v does not have, a key that occurs
// twice in an object at any depth, and anything that follows the object. After an error v may be partly filled.
//
// Two keys count as the same when they differ in case only: package json stores both in one field.
func Decode(doc []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(doc))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		if err == io.EOF {
			return io.ErrUnexpectedEOF
		}
		if json.Unmarshal(doc, v) == nil { // package json has no type for this error
			return unknownKey{err}
		}
		return err
	}
	if rest := bytes.TrimSpace(doc[dec.InputOffset():]); len(rest) > 0 {
		return fmt.Errorf("%d bytes follow the JSON object", len(rest))
	}
	if bytes.TrimSpace(doc)[0] != '{' { // null would leave v unchanged
		return errors.New("not a JSON object")
	}
	return noKeyTwice(json.NewDecoder(bytes.NewReader(doc)))
}

// DecodeKnown is Decode for a document to which a later release may add members: it ignores unknown ones.
func DecodeKnown(doc []byte, v any) error {
	if err := Decode(doc, v); !IsUnknownKey(err) {
		return err
	}
	return noKeyTwice(json.NewDecoder(bytes.NewReader(doc)))
}

// Format returns the member "format" of a JSON object, whatever else it has; 0 if it has none.
func Format(doc []byte) int {
	var version struct {
		Format int `json:"format"`
	}
	if json.Unmarshal(doc, &version) != nil {
		return 0
	}
	return version.Format
}

type unknownKey struct{ error }

// IsUnknownKey reports whether Decode has refused a document only for a key that its value does not have.
func IsUnknownKey(err error) bool { return errors.As(err, new(unknownKey)) }

// noKeyTwice reads one value, whose nesting is known to be bounded.
func noKeyTwice(dec *json.Decoder) error {
	t, err := dec.Token()
	if err != nil {
		return err
	}
	open, nested := t.(json.Delim)
	if !nested {
		return nil
	}
	seen := make(map[string]bool)
	for dec.More() {
		if open == '{' {
			t, err := dec.Token()
			if err != nil {
				return err
			}
			key, _ := t.(string)
			if folded := strings.ToLower(key); seen[folded] {
				return fmt.Errorf("the key %q occurs twice", key)
			} else {
				seen[folded] = true
			}
		}
		if err := noKeyTwice(dec); err != nil {
			return err
		}
	}
	_, err = dec.Token()
	return err
}
