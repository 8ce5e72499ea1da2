package audit

import "testing"

// InTurns makes the rounds of a small site take several turns, too.
func InTurns(t *testing.T) {
	usual := fewBlobs
	fewBlobs = 0
	t.Cleanup(func() { fewBlobs = usual })
}
