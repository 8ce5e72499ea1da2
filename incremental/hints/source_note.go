package hints

import (
	"context"
	"encoding/json"

	"zodbrepl/incremental/backend"
)

const noteFile = "shipped-from"

// SourceNoteFile is the file of the SourceNote in a target.
const SourceNoteFile = "hints/" + noteFile

// SourceNote is the note that a shipment leaves in a target which is a plain directory. Its paths are those of the
// host that ships.
type SourceNote struct {
	Repository string // from which the host ships
	Data       string // the Data.fs that the host backs up
	Target     string // the directory that got the note; a copy of that directory has another path
}

// storedNote is the content of SourceNoteFile.
type storedNote struct {
	Header
	note SourceNote
}

// ReadSource returns the note that this host has left in a directory. ok is false if there is none that can be used.
func ReadSource(ctx context.Context, dir backend.Source) (note SourceNote, ok bool) {
	note = read[storedNote](ctx, dir, noteFile).note
	return note, note != SourceNote{}
}

// WriteSource leaves the note of a host in a target.
func WriteSource(ctx context.Context, target backend.Place, host string, note SourceNote) error {
	content, err := json.Marshal(withFacts(&storedNote{Header: Header{Host: host}, note: note}))
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, target, SourceNoteFile, content)
}
