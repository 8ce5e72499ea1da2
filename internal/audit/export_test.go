package audit

import "testing"

// InTurns makes the rounds of a small site take several turns, too.
func InTurns(t *testing.T) {
	usual := fewBlobs
	fewBlobs = 0
	t.Cleanup(func() { fewBlobs = usual })
}

// OneBlobATurn makes each turn on a live blob directory that follows another at once as short as possible.
func OneBlobATurn(t *testing.T) {
	usual := liveTurn
	liveTurn = 0
	t.Cleanup(func() { liveTurn = usual })
}
