// Package audit finds out whether a copy has the files that its recovery points need, and puts back those that it has
// lost. It is the same for the master's repository and for every kind of target.
//
// Site.Turn compares names, sizes, storage classes and a sample of locks. Site.Read compares hashes. Both work in
// rounds that several runs share, and keep their progress in package auditstate. Live does the first for the blob
// directory of a master or a standby. Site.Fill sends the chains that a copy has never had, and that package placement
// says it should have.
//
// Promises:
//
//   - A file counts as lost only if it was read, and a catalog that is newer than the first doubt still needs it. So
//     what the retention of a copy has removed is never sent again.
//   - What cannot be put back is a finding in that copy. What cannot be examined is a failure in its record.
//   - A crash costs the work of one turn. See package heal for the files.
//
// The types, by job. Each holds only types that are listed before it:
//
//	context        scope
//	gather facts   survey, examiner, Records
//	restore        donorPool, healingSpace, restorer, filler
//	decide         election, assessment, reporter
//	take a turn    settler, lockSampler, and then run for a round or expiryCheck for a prune
package audit

import (
	"errors"
	"log/slog"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/hints"
)

// Site is what the audit of one copy may use.
type Site struct {
	Repository backend.Dir  // the master's own, which has the records
	Copies     []Copy       // that may have a lost file, in the order in which they are asked
	Others     *Others      // are asked after them; nil: none
	Blobs      string       // the live blob directory, which is asked too; "": none
	MayWrite   bool         // this host backs up or ships into the copy
	Reserve    reserve.Site // of which the audit itself adds the copies
	Log        *slog.Logger
}

// Copy is the repository or a target.
type Copy struct {
	Place backend.Place
	Dir   string // its directory on this host, encrypted or not; "": it is on another one
	IsOwn bool   // it is Site.Repository
	Err   error  // why it cannot be opened: Place then only gives its name
	// IsRemembered: only an earlier shipment names it, and neither the settings nor the command.
	IsRemembered bool
	// Policies returns its retention. nil: this host does not decide which chains the copy has.
	Policies     func() placement.Policies
	TakesPatches bool

	isFollowed bool // see Followed
}

func (c Copy) isSealed() bool { return backend.AbilitiesOf(c.Place).Has(backend.IsSealed) }

// BacksUpInto reports whether a repository is known to be this host's own, and not a copy that another one fills.
func BacksUpInto(repo backend.Dir) bool {
	_, ok := hints.Backups.LastSuccess(repo)
	return ok
}

// Close closes all copies.
func (s Site) Close() {
	for _, c := range slices.Concat(s.Copies, s.Others.opened()) {
		c.Place.Close()
	}
}

// Result is what a run has found in a copy.
type Result struct {
	Files, Bytes int64 // that were read
	Downloaded   int64 // by Read: Bytes, and the listings, entries and blob lists
	Healed       int
	IsComplete   bool     // the round has ended
	IsWhole      bool     // this run has read all of it
	Damage       error    // that is left
	Filling      *Filling // for Site.Fill; nil: there is no reason
	Failure      error    // why the copy could not be examined
}

// ErrUnused is a kind of the failure for a copy that has never had a backup. It is not recorded: check reports that.
var ErrUnused = errors.New("the copy has no backup yet")

// errNoLog is a kind of the failure for a copy that has had backups, and may be an empty mount point.
var errNoLog = errors.New("the copy has no log")
