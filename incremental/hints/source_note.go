package hints

import (
	"context"
	"encoding/json"

	"zodbrepl/incremental/backend"
)

const sourceHint = "shipped-from"

// SourceNoteFile is the file of the SourceNote in a target.
const SourceNoteFile = "hints/" + sourceHint

// The keys in SourceNoteFile.
const (
	keySourceRepository = "repository"
	keySourceData       = "data"
	keySourceTarget     = "target"
)

// SourceNote is the note that a shipment leaves in a target which is a plain directory. Its paths are those of the
// host that ships.
type SourceNote struct {
	Repository string // from which the host ships
	Data       string // the Data.fs that the host backs up
	Target     string // the directory that got the note; a copy of that directory has another path
}

// ReadSource returns the note that this host has left in a directory. ok is false if there is none that can be used.
func ReadSource(ctx context.Context, dir backend.Source) (s SourceNote, ok bool) {
	told := Read(ctx, dir, sourceHint).Told
	s = SourceNote{Repository: told[keySourceRepository], Data: told[keySourceData], Target: told[keySourceTarget]}
	return s, told != nil
}

// WriteSource leaves the note of a host in a target.
func WriteSource(ctx context.Context, target backend.Place, host string, s SourceNote) error {
	told := map[string]string{keySourceRepository: s.Repository, keySourceData: s.Data, keySourceTarget: s.Target}
	note, err := json.Marshal(Hint{Host: host, Told: told})
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, target, SourceNoteFile, note)
}
