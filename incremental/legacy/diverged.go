package legacy

import (
	"crypto/sha256"
	"encoding/json"
	"io"

	"zodbrepl/incremental/history"
)

// divergedKeys are the members in the head of diverged bytes that have other names today.
var divergedKeys = map[string]string{"before": "before_bytes", "bytes": "diverged_bytes", "saved": "saved_at"}

// Diverged returns the head of a file of diverged bytes in today's format, if the first release has written it, and
// any other head as it is. raw reads the bytes after the head: they begin with those of the end hash.
func Diverged(head []byte, raw io.Reader) []byte {
	var members map[string]json.RawMessage
	var before int64
	if json.Unmarshal(head, &members) != nil || json.Unmarshal(members["before"], &before) != nil {
		return head
	}
	sum := sha256.New()
	_, _ = io.CopyN(sum, raw, before) // the reader finds a file that is too short
	today := object{"end_hash": history.Hash(sum.Sum(nil))}
	for key, value := range members {
		if renamed, ok := divergedKeys[key]; ok {
			key = renamed
		}
		today[key] = value
	}
	doc, err := json.Marshal(today)
	if err != nil {
		return head
	}
	return doc
}
