package auditstate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

// Depth is what an examination compares with the log.
type Depth string

// The depths.
const (
	Present Depth = "present" // names, sizes, storage classes, and a sample of locks
	Intact  Depth = "intact"  // the hashes of the stored bytes
)

// Dir is the directory of the records in the repository.
const Dir = "hints"

// Window is the time within which a second healing of a copy counts as repeated damage. Recovery points that no copy
// can give back are reported for at most as long.
const Window = 30 * 24 * time.Hour

// Record is about one copy and one depth.
type Record struct {
	Copy string `json:"copy"`
	// Since is when the last round began that has left no fault; zero: there was none.
	Since time.Time `json:"good_since,omitzero"`
	// IsPartial: that round had writer.key, which cannot read the bytes of deltas and blobs.
	IsPartial bool `json:"is_partial,omitempty"`
	// Failure is why the last turn, at Tried, could not be completed or could not record a finding.
	Failure string    `json:"failure,omitempty"`
	Tried   time.Time `json:"tried_at,omitzero"`
	// WasAway: that Failure is only that the copy could not be reached.
	WasAway bool `json:"was_away,omitempty"`
	// Due is when the current or the next round is due.
	Due   time.Time `json:"due_at,omitzero"`
	Round Round     `json:"round,omitzero"`
	// Suspicion is the failure of a backup or shipment for which the last round was begun early.
	Suspicion string `json:"suspicion,omitempty"`
	// Reported is the problem of the last finding that a round has recorded.
	Reported string `json:"reported,omitempty"`
	// IsPostponed: the mount of the copy is missing, and a round is due as soon as that warning has ended.
	IsPostponed bool `json:"is_postponed,omitempty"`
	// PutOff is since when rounds have left files unrestored; zero: the last one has left none.
	PutOff time.Time `json:"put_off_since,omitzero"`
	// NeedsKey: that round had recovery.key. Only 1.0 sets it, since its findings do not say that themselves.
	NeedsKey bool `json:"needs_key,omitempty"`

	// Only a record of the depth Present has the following.

	// UsedSince is when this host first met the copy at this address. No examination was due before. It is zero if
	// release 1.0 has begun the record.
	UsedSince time.Time `json:"used_since,omitzero"`
	// Forgotten is when the disk that was at this address before had its last audit. The next one is due from then.
	Forgotten time.Time `json:"former_audit_at,omitzero"`
	// FirstPoints has the first recovery point of each of a bucket's oldest chains, which saves status a request.
	FirstPoints map[repository.Stamp]time.Time `json:"first_points,omitempty"`
	Gap         Gap                            `json:"gap,omitzero"`
	Links       Links                          `json:"links,omitzero"`
}

// Links is what is known of hard links between a live blob directory and a repository. The zero value: nothing.
type Links struct {
	AreGone bool      `json:"are_gone,omitempty"`
	Due     time.Time `json:"due_at,omitzero"` // when the next turn at replacing them is due
}

// Round is an unfinished examination of a whole copy.
type Round struct {
	Began     time.Time `json:"began_at"`
	Cursor    string    `json:"cursor,omitempty"` // the last position that was examined
	HasFault  bool      `json:"found_fault,omitempty"`
	IsPartial bool      `json:"is_partial,omitempty"`
	// HasUnnamed: the round has found more damaged files than a finding can name.
	HasUnnamed bool `json:"has_unnamed,omitempty"`
}

// Healing is a day on which files of a copy were put back.
type Healing struct {
	At    time.Time `json:"healed_at"`
	Files int       `json:"file_count"`
	First string    `json:"first_file"`
	// WasEmpty: the whole copy was gone, and a backup has begun it anew. It may be below a mount point.
	WasEmpty bool `json:"was_empty,omitempty"`
	// MissingMount, with WasEmpty: the copy was on a file system at this mount point, and none is mounted there.
	MissingMount string `json:"missing_mount,omitempty"`
	// IsNewDisk, with WasEmpty: the copy is on another file system than before, which has never had the backups.
	IsNewDisk bool `json:"is_new_disk,omitempty"`
	// IsSetAside, with WasEmpty: a command has moved the backups to quarantine. The audit refills the copy, and check
	// does not warn.
	IsSetAside bool `json:"is_set_aside,omitempty"`
	// MayBeUnmounted, with WasEmpty: the file system of the target is unknown, so its mount may be missing.
	MayBeUnmounted bool `json:"may_be_unmounted,omitempty"`
	// IsRefilling, with WasEmpty: see NoteRefilling.
	IsRefilling bool `json:"is_refilling,omitempty"`
	// IsWholeCopy, with WasEmpty: the copy has only ever been sent as a whole, as a script does for a tape.
	IsWholeCopy bool `json:"is_whole_copy,omitempty"`
	// Lost is the stamp of a chain that has vanished, wholly or from some entry on, and that no other copy had.
	Lost string `json:"lost_chain,omitempty"`
	// LostReach is how far the copy had that chain; zero in a record of release 1.0.
	LostReach Reach `json:"lost_reach,omitzero"`
	// MayBeSealed, with Lost: a target that this host cannot decrypt may have the chain.
	MayBeSealed bool `json:"may_be_encrypted,omitempty"`
}

// WhoHasLoss says where else the backups of a lost chain are.
func (h Healing) WhoHasLoss() string {
	if h.MayBeSealed {
		return "only an encrypted target may have them"
	}
	return "no other copy has them"
}

// IsLoss reports whether recovery points are gone.
func (h Healing) IsLoss() bool { return h.WasEmpty || h.Lost != "" }

// Of names the records of one copy.
type Of struct {
	Repository backend.Dir // the master's own
	Copy       string      // as its place names itself, with any key and options
	dir        string      // in Repository; "": Dir
}

// OfOwn names the records about the master's repository itself.
func OfOwn(repo backend.Dir) Of { return Of{Repository: repo, Copy: repo.String()} }

// OfStandby names the records about the files of the standby with that Data.fs.
func OfStandby(data string) Of {
	return Of{Repository: backend.Dir(filepath.Dir(data)), dir: filepath.Base(data) + ".zodbrepl-audit"}
}

// Lock keeps other runs of this host from the same work on the copy.
func (o Of) Lock(ctx context.Context, work string) (*backend.Lock, error) {
	name := o.File(ctx, work+".lock")
	if err := o.Repository.MakeDir(ctx, path.Dir(name)); err != nil {
		return nil, err
	}
	return backend.LockFile(ctx, o.Repository.Path(name), "the audit of "+o.Copy)
}

// Read returns a record, the zero value if there is none. One that was written while the clock was ahead proves
// nothing: nobody knows when that was.
func (o Of) Read(ctx context.Context, d Depth) Record {
	r := read[Record](ctx, o, string(d))
	now := clock.Now(ctx)
	if repository.IsAhead(r.UsedSince, now) {
		r.UsedSince = time.Time{}
	}
	if repository.IsAhead(r.Tried, now) {
		return Record{Copy: r.Copy, Failure: r.Failure, Reported: r.Reported, NeedsKey: r.NeedsKey,
			UsedSince: r.UsedSince}
	}
	return r
}

// Write replaces a record, atomically.
func (o Of) Write(ctx context.Context, d Depth, r Record) error {
	r.Copy = o.Copy
	return o.write(ctx, string(d), r)
}

// NoteNew sets Record.UsedSince for a copy that has no record yet, and reports whether it has done so. It never
// replaces a record, so it needs no lock. After a failure, the copy counts as old.
func (o Of) NoteNew(ctx context.Context, since time.Time) bool {
	name := o.File(ctx, string(Present))
	if _, err := os.Lstat(o.Repository.Path(name)); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	b, err := json.Marshal(Record{Copy: o.Copy, UsedSince: since.UTC().Truncate(time.Second)})
	return err == nil && o.Repository.Create(ctx, name, append(b, '\n')) == nil
}

// forgetAudit makes an audit due. The address stays as old as it is: otherwise disks that take turns would never be
// overdue.
func (o Of) forgetAudit(ctx context.Context) error {
	last := o.Read(ctx, Present)
	err := o.Repository.Remove(ctx, o.File(ctx, string(Present))) // this works on a full disk
	if err == nil && last.Copy != "" {
		_ = o.Write(ctx, Present, Record{UsedSince: last.UsedSince, Forgotten: cmp.Or(last.Since, last.Forgotten)})
	}
	return err
}

// Renew gives the records about the copy today's date. Some are as old as their chain, and a job that removes old
// files would take both at once. A failure only leaves that risk.
func (o Of) Renew(ctx context.Context) {
	files, _ := dirlimit.ListIfAny(ctx, o.Repository, Dir)
	for _, f := range files {
		if name := Dir + "/" + f.Name(); strings.HasPrefix(name, o.File(ctx, "")) || name == o.File(ctx, healedExt) {
			_ = unix.UtimesNanoAt(unix.AT_FDCWD, o.Repository.Path(name), nil, unix.AT_SYMLINK_NOFOLLOW)
		}
	}
}

const healedExt = "healed"

// Healings returns those of the last Window, the oldest first. Two or more are repeated damage. One that WasEmpty does
// not expire: the audit ends it.
func (o Of) Healings(ctx context.Context, now time.Time) (recent []Healing) {
	for _, h := range read[[]Healing](ctx, o, healedExt) {
		if h.WasEmpty || now.Sub(h.At).Abs() < Window {
			recent = append(recent, h)
		}
	}
	return recent
}

// AddHealing records one. It is part of the last one if that was in the same round, which began at since.
func (o Of) AddHealing(ctx context.Context, h Healing, since time.Time) (isNew bool, _ error) {
	all := o.Healings(ctx, h.At)
	if isNew = len(all) == 0 || h.IsLoss() || all[len(all)-1].At.Before(since); isNew {
		all = append(all, h)
	} else {
		all[len(all)-1].Files += h.Files
	}
	return isNew, o.write(ctx, healedExt, all)
}

func read[T any](ctx context.Context, o Of, ext string) (none T) {
	var v T
	if b, err := backend.ReadSmall(ctx, o.Repository, o.File(ctx, ext), 1<<20); err != nil ||
		json.Unmarshal(b, &v) != nil {
		return none
	}
	return v
}

func (o Of) write(ctx context.Context, ext string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, o.Repository, o.File(ctx, ext), append(b, '\n'))
}
