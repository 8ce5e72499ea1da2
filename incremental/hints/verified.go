package hints

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

// Verification is the hint of this host's verifications of a repository: hints/verified.
type Verification struct {
	Header
	Verified Verified `json:"verified,omitzero"`
	// Damage is what a verification by release 10db72c has found. See MoveFindings.
	Damage Damage `json:"damage,omitzero"`
}

// ReadVerification returns the hint of this host's verifications of a repository.
func ReadVerification(ctx context.Context, repo backend.Source) Verification {
	return read[Verification](ctx, repo, layout.VerifiedHint)
}

// Write replaces the hint in a repository.
func (h Verification) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, layout.VerifiedHint, &h)
}

// Verified is what a host remembers of its verifications of a repository. A round reads each increment, then each
// blob, in several runs if their time is limited. So each run begins with what was not read for the longest time.
type Verified struct {
	// Since is when the newest round without a fault began: all that the repository had then was read since.
	Since time.Time `json:"verified_since,omitzero"`
	// Began is when the round began that is not complete; zero: there is none.
	Began time.Time `json:"began_at,omitzero"`
	Fault bool      `json:"found_fault,omitempty"` // by that round
	// Next is the file of the increment that is to be read next. "": the blobs from OID and TID on are.
	Next string          `json:"next_increment,omitempty"`
	OID  filestorage.OID `json:"next_oid,omitzero"`
	TID  filestorage.TID `json:"next_tid,omitzero"`
}

// Damage is the first fault of a verification, as release 10db72c recorded it.
type Damage struct {
	Problem string `json:"problem"`
	Next    string `json:"remedy,omitempty"`
	Quick   bool   `json:"quick,omitempty"` // a quick verification has found it
}

// ReadVerified returns what this host remembers of its verifications of a repository. Rounds that began while the
// clock was ahead prove nothing: nobody knows when that was.
func ReadVerified(ctx context.Context, dir backend.Dir) Verified {
	v := ReadVerification(ctx, dir).Verified
	now := clock.Now(ctx)
	if repository.IsAhead(v.Began, now) {
		v = Verified{Since: v.Since}
	}
	if repository.IsAhead(v.Since, now) {
		v.Since = time.Time{}
	}
	return v
}
