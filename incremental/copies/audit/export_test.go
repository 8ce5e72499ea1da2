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

// NoExpiryDownload leaves Outlive no bytes for a copy that is not known to retain more.
func NoExpiryDownload(t *testing.T) {
	usual := expiryDownload
	expiryDownload = 0
	t.Cleanup(func() { expiryDownload = usual })
}

// NoExpiryTime leaves it no time.
func NoExpiryTime(t *testing.T) {
	usual := expiryTime
	expiryTime = 0
	t.Cleanup(func() { expiryTime = usual })
}
