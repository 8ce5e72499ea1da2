package hints

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/diskspace"
)

const targetPrefix = "target-"

// Target is the hint of this host's shipments to one target: hints/target-<16 hex>.
type Target struct {
	Header
	SeenLog
	// Exclusive is the address of the target, once it was verified to create names exclusively.
	Exclusive string `json:"exclusive,omitempty"`
	// Migrated: the target was one of the first release. Older: it has the status of a standby of that release.
	Migrated bool `json:"migrated,omitempty"`
	Older    bool `json:"older_standby,omitempty"`
	// Seen is when the standbys of a target were last looked at.
	Seen time.Time `json:"seen_at,omitzero"`
	// Undamaged is when a target was last found to have no record of damage; zero: it may have one.
	Undamaged time.Time `json:"undamaged_at,omitzero"`
	// News were those of a bucket when it had these Standbys. Sound: it had no finding of damage then.
	News     repository.News `json:"news,omitzero"`
	Standbys []string        `json:"standbys,omitempty"`
	Sound    bool            `json:"sound,omitempty"`
	// Unswept is true while a run that died may have left temporary files on a target.
	Unswept bool `json:"unswept,omitempty"`
	// EarlierBlobs is a hash of the repository's mark when a target last got the blobs of earlier chains.
	EarlierBlobs string `json:"earlier_blobs,omitempty"`
	// Names is a hash of the repository's names of moments when a target last got them. NamesEpoch is the epoch in
	// which the repository last got those of the target.
	Names      string `json:"names,omitempty"`
	NamesEpoch int    `json:"names_epoch,omitempty"`

	TargetFacts `json:"-"`

	file string
}

// TargetFacts is the part of a Target that is stored in the map "told". Two values can be compared with ==, so a time
// must be in UTC.
type TargetFacts struct {
	// WantsPatches: the target had opted in to patches at its last shipment.
	WantsPatches bool
	// Keep is from the URL of the last shipment. retire needs it when that URL is gone.
	Keep KeepOptions
	// IsWholeCopy: the target has only ever been sent as a whole, and gets no regular shipments.
	IsWholeCopy bool

	// ForwardedDamage is the damage of the database that was last reported to the target; "": none.
	ForwardedDamage finding.Kind
	// ForwardedCopyDamage is the epoch in which the target was told that another copy is damaged; 0: none is.
	ForwardedCopyDamage int
	// ForwardedVersion is a hash of the details of both reports; "": there was no damage.
	ForwardedVersion string

	// ExclusiveProvenAt is when the exclusive creation of a bucket was last verified, to the second.
	ExclusiveProvenAt time.Time
	// OtherHistory is the rule by which a shipment has refused the target's history, if none has succeeded since.
	OtherHistory history.Rule
	SourceNoted  SourceNoted
	// SeenStandbys has the statuses in the target, as package roster encodes them.
	SeenStandbys string
	Takeover     Takeover

	Disk Disk
	// MayHaveTwin: shipments have gone both to a mounted file system and to the directory below its mount point. The
	// two may then have the same log.
	MayHaveTwin bool
	EpochStored EpochStored
	// ReachesChecked is the epoch in which a shipment has decided whether the records of chains from before this host
	// took over still hold. A shipment that keeps failing must not drop the new records too.
	ReachesChecked int
}

// KeepOptions are the keep options of a URL.
type KeepOptions struct {
	IsKnown bool   // a shipment has recorded them
	Query   string // such as "keep-last=3&keep-daily=7"
}

// SourceNoted says in which epoch, and for which Data.fs, a target got its SourceNote.
type SourceNoted struct {
	Epoch int
	Data  string
}

// Takeover says in which epoch the first shipment of a new master has found a target.
type Takeover struct {
	Epoch int // of the master
	Found int // of the target
}

// FoundBy returns the epoch in which the first shipment of an epoch has found the target; 0: that is unknown.
func (t Takeover) FoundBy(epoch int) int {
	if t.Epoch != epoch {
		return 0
	}
	return t.Found
}

// Disk is the file system on which a target was last seen.
type Disk struct {
	WasAsked bool            // a shipment has asked for it, perhaps without an answer
	Mount    diskspace.Mount // zero: unknown
}

// EpochStored says when a target stored the first entry of its newest epoch.
type EpochStored struct {
	Epoch int       // for which a shipment has asked
	At    time.Time // by the target's clock; zero: it gave no answer
}

// NoteMount records the file system of the target. An unknown one does not replace a known one.
func (h *Target) NoteMount(m diskspace.Mount) {
	if m == (diskspace.Mount{}) && h.Disk.WasAsked {
		return
	}
	if earlier := h.Disk.Mount; m.Missing(earlier) != "" || earlier.Missing(m) != "" {
		h.MayHaveTwin = true
	}
	h.Disk = Disk{WasAsked: true, Mount: m}
}

// NoteTakeover records the epoch in which a shipment has found the target, if that is before the epoch of the master,
// and no earlier shipment of that master has recorded one.
func (h *Target) NoteTakeover(epoch, found int) {
	if found < epoch && h.Takeover.FoundBy(epoch) == 0 {
		h.Takeover = Takeover{Epoch: epoch, Found: found}
	}
}

// ReadTarget returns the hint about the target with a name, as transport.TargetName gives it.
func ReadTarget(ctx context.Context, repo backend.Source, name string) Target {
	return readTargetFile(ctx, repo, targetPrefix+TargetID(name))
}

// Write replaces the hint in a repository. It must be from ReadTarget.
func (h Target) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, h.file, &h)
}

// Targets returns the targets to which this host has shipped a repository, by addresses that open them again.
func Targets(ctx context.Context, repo backend.Dir) (addresses []string) {
	for _, h := range readTargets(ctx, repo) {
		if h.Exclusive != "" {
			addresses = append(addresses, h.Exclusive)
		}
	}
	return addresses
}

// OfTarget returns the hint about one of the Targets, and the zero value for any other address.
func OfTarget(ctx context.Context, repo backend.Source, address string) Target {
	all := readTargets(ctx, repo)
	i := slices.IndexFunc(all, func(h Target) bool { return h.Exclusive == address })
	if i < 0 || address == "" {
		return Target{}
	}
	return all[i]
}

// WasTried reports whether a shipment to the target with a name has ended, perhaps with a failure.
func WasTried(ctx context.Context, repo backend.Dir, name string) bool {
	h := ReadTarget(ctx, repo, name)
	return h.TargetFacts != TargetFacts{} || len(h.Warnings) > 0 || h.Exclusive != ""
}

// ForgetTarget removes the hints about the target with a name. The one that has its address goes last.
func ForgetTarget(ctx context.Context, repo backend.Dir, name string) error {
	h := ReadTarget(ctx, repo, name)
	files := []string{pathOf(locksPrefix + TargetID(name)), ListedFile(h.Exclusive)}
	if ReadBridge(ctx, repo).Target == name {
		files = append(files, pathOf(bridgeFile))
	}
	isLast := len(Targets(ctx, repo)) == 1 && h.Exclusive != ""
	if isLast { // the age of the last shipment would become an alarm
		files = append(files, Shipments.file(doneExt), Shipments.file(endedExt))
	}
	if err := repo.Remove(ctx, files...); err != nil {
		return err
	}
	return repo.Remove(ctx, pathOf(h.file))
}

func readTargets(ctx context.Context, repo backend.Source) (all []Target) {
	for _, file := range filesWithPrefix(ctx, repo, targetPrefix) {
		all = append(all, readTargetFile(ctx, repo, file))
	}
	return all
}

func readTargetFile(ctx context.Context, repo backend.Source, file string) Target {
	h := read[Target](ctx, repo, file)
	h.file = file
	return h
}
