// Package layout has the names of the files and directories in a repository. They are a stored format: see
// docs/format.md.
package layout

import "zodbrepl/incremental/backend/lockfile"

// The names in a repository (the first five are repozo's; ZODB: scripts/repozo.py):
//
//	<stamp>.fs .fsz            a full, plain or gzip'd
//	<stamp>.deltafs .deltafsz  a delta
//	<stamp>.fszst .deltafszst  the same with zstd, which repozo does not see
//	<stamp>.dat                of the full with that stamp: a line for each increment of its chain
//	<stamp>.index              FileStorage's index at that increment; repozo writes it, zodbrepl never changes it
//	<stamp>.blobs              of the increment with that stamp: the blobs that its transactions name
//	log/<epoch>-<number>       the entries of the log
//	patches/<file>             the patch of that full, for targets and standbys
//	pruned/<first>_<last>      the entries that retention has removed
//	readers/<stamp>.<id>       the lease of a reader on the chain of that increment
//	zodbrepl.earlier-blobs     changes when blobs of chains that had ended were stored
//	standby/<node id>          a standby status
//	drills/<stamp>.json        the evidence of a recovery on trial
//	names/<id>[.dropped]       the name of a moment, and its end
//	findings/                  the faults that commands have found; see package finding
//	damaged/                   the files that were replaced; see package heal
//	hints/                     what this host remembers; see package hints
//	zodbrepl.lock              flock'ed by the run that changes the repository
//	zodbrepl.running.lock      flock'ed while a live backup runs
//	zodbrepl.names.lock        flock'ed by the run that gives a name
//	zodbrepl.encrypted         the marker of an encrypted target; see docs/format-encrypted.md
//	*.tmp                      left by a run that died; a later run or prune removes it
//	*.quarantine               data that is no part of the history; prune removes it when it is told to
//	quarantine-<stamp>/        a repository: that of a target that was begun anew, without its blobs
const (
	FullExt          = ".fs"
	DeltaExt         = ".deltafs"
	DatExt           = ".dat"
	BlobsExt         = ".blobs"
	LockName         = lockfile.Writing
	NamesLock        = "zodbrepl.names.lock"
	IndexExt         = ".index"
	QuarantinePrefix = "quarantine-"
	EarlierBlobs     = "zodbrepl.earlier-blobs"
	ReadersDir       = "readers"
	PatchesDir       = "patches"
	PrunedDir        = "pruned"
	StandbyDir       = "standby"
	DrillsDir        = "drills"
	NamesDir         = "names"
	FindingsDir      = "findings"
	HintsDir         = "hints"
	EncryptedMarker  = "zodbrepl.encrypted"
	EncryptedMeta    = "meta"
	EncryptedGuard   = "log/99999-0000000000"
)

// Files in HintsDir that several packages use.
const (
	OwnHint      = "own"      // of the backup, about the repository itself
	VerifiedHint = "verified" // of verifications
)
