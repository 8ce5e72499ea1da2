package incremental

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/strictjson"
)

// Hints are files in the directory hints/ of a repository. They only save work of the host that wrote them, and may be
// lost at any time: one that is missing, damaged, of another host or of another log is ignored. repozo ignores the
// directory, and ship does not send it.
const maxHint = 1 << 20

// Hint is what a host remembers of a repository: the file hints/<name>.
type Hint struct {
	Host string       `json:"host"`
	Log  history.Hint `json:"log,omitzero"`
	// Exclusive is the place that was proven to create names exclusively. See ProveExclusive.
	Exclusive string `json:"exclusive,omitempty"`
	// Tidy is the repository's own directory as a backup left it that had listed it, or knew it, and left nothing to
	// settle there.
	Tidy files `json:"tidy,omitzero"`
	// Compared is the Data.fs that was compared whole with the chain, and has all of its bytes up to Boundary. It
	// proves as much as the source in an entry: with the same inode and the same boundary, the file is taken for the
	// one that was compared.
	Compared SourceFile          `json:"compared,omitzero"`
	Boundary repository.Boundary `json:"boundary,omitzero"`
	// Blobs is the increment up to which the repository has the blobs of the newest chain.
	Blobs history.Ref `json:"blobs,omitzero"`
	// Lacking has blobs of that chain that the blob directory lacked, as many as are named. The next runs look whether
	// it has one of them again.
	Lacking []blob.ID `json:"lacking_blobs,omitempty"`
	// Look is what the blob directory lacked of that chain when it was last compared.
	Look BlobLook `json:"blob_look,omitzero"`
	// Sample has a few of the blobs that the repository should have.
	Sample BlobSample `json:"blob_sample,omitzero"`
	// Chain is the newest chain, as a FullPolicy sees it.
	Chain weight `json:"chain,omitzero"`
	// Seen is when the standbys of a target were last looked at.
	Seen time.Time `json:"seen_at,omitzero"`
	// Unswept is true while a run that died may have left temporary files on a target.
	Unswept bool `json:"unswept,omitempty"`
	// Pruned is when a prune has last followed a backup or a shipment, by the name of the place.
	Pruned map[string]time.Time `json:"pruned_at,omitempty"`
	// Missing has the orphans that a prune has seen, and when it first did.
	Missing map[string]time.Time `json:"missing_since,omitempty"`
	// Verified is how far this host has verified the repository.
	Verified Verified `json:"verified,omitzero"`
	// Damage is what the last verification has found, in the same hint.
	Damage Damage `json:"damage,omitzero"`
	// Delivered has, by the name of a place, the last transaction that a live backup has brought it in the journal
	// behind the entry Behind.
	Behind    history.Name               `json:"behind,omitzero"`
	Delivered map[string]filestorage.TID `json:"delivered_tids,omitempty"`
	// Tally counts the runs of an operation, in a hint of its own.
	Tally Tally `json:"tally,omitzero"`
	// Told has the reasons of the warnings that were given and may still hold, by what they are about. See Warn.
	Told map[string]string `json:"told,omitempty"`
}

// Warn logs a warning once, however many runs find the same reason: cron mails each warning. The next runs log it as
// information. An empty reason means that it does not hold any more.
func (h *Hint) Warn(log *slog.Logger, about, reason, msg string, args ...any) {
	level := slog.LevelWarn
	if reason == h.Told[about] {
		level = slog.LevelInfo
	}
	if h.holds(about, reason); reason != "" {
		log.Log(context.Background(), level, msg, args...)
	}
}

// holds records that a warning holds for a reason, or with "" that it does not.
func (h *Hint) holds(about, reason string) {
	if h.Told = maps.Clone(h.Told); reason == "" {
		delete(h.Told, about)
		return
	}
	if h.Told == nil {
		h.Told = make(map[string]string)
	}
	h.Told[about] = reason
}

// aboutBlobs is what the warning is about that blobs are not backed up.
const aboutBlobs = "blobs"

// LeavesBlobsOut reports whether the last backup of this host into the repository has left out blobs that Data.fs
// names, and was not told that other means keep them.
func LeavesBlobsOut(ctx context.Context, repo backend.Dir) bool {
	return ReadHint(ctx, repo, ownHint).Told[aboutBlobs] != ""
}

// aboutLost is the last transaction of the repository that Data.fs lacked when a backup was refused for that.
const aboutLost = "lost"

// LastLost returns the transaction without which the last backup of this host into the repository has refused Data.fs,
// 0 when it did not. A pack of Data.fs since then explains nothing.
func LastLost(ctx context.Context, repo backend.Dir) filestorage.TID {
	return ReadHint(ctx, repo, ownHint).lost()
}

func (h Hint) lost() filestorage.TID {
	tid, _ := filestorage.ParseTID(h.Told[aboutLost])
	return tid
}

// liveHint is the hint of a live backup.
const liveHint = "live"

// RecordDelivered records what a live backup has brought each place in the journal behind an entry. See Delivered.
func RecordDelivered(ctx context.Context, repo backend.Dir, behind history.Name,
	tids map[string]filestorage.TID) error {
	h := ReadHint(ctx, repo, liveHint)
	h.Behind, h.Delivered = behind, tids
	return WriteHint(ctx, repo, liveHint, h)
}

// Delivered returns the last transaction that a live backup of this host into the repository has brought a place in
// the journal behind an entry, or in those that continue it, 0 when it has brought none.
func Delivered(ctx context.Context, repo backend.Dir, behind history.Name, place string) filestorage.TID {
	h := ReadHint(ctx, repo, liveHint)
	if h.Behind.Compare(behind) < 0 {
		return 0
	}
	return h.Delivered[place]
}

// SourceFile is a Data.fs of this host.
type SourceFile struct {
	Path   string `json:"data"`
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// ReadHint returns the hint of that name, the zero Hint when there is none that can be used.
func ReadHint(ctx context.Context, repo backend.Source, name string) Hint {
	host, err := os.Hostname()
	var h Hint
	if err == nil {
		var b []byte
		if b, err = backend.ReadSmall(ctx, repo, layout.HintsDir+"/"+name, maxHint); err == nil {
			err = strictjson.Decode(b, &h)
		}
	}
	if err != nil || h.Host != host {
		return Hint{Host: host}
	}
	return h
}

// WriteHint records a hint. A failure costs work of the next run, and is no failure of this one.
func WriteHint(ctx context.Context, dir backend.Dir, name string, h Hint) error {
	b, err := json.MarshalIndent(h, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, dir, layout.HintsDir+"/"+name, append(b, '\n'))
}

// files is what a backup has to know of the repository's own directory to write there.
type files struct {
	directory
	Listed time.Time        `json:"listed_at"`
	Last   repository.Stamp `json:"last"`      // the greatest stamp of any file
	Chain  repository.Stamp `json:"full"`      // the newest full
	Dat    int64            `json:"dat_bytes"` // size of its .dat, which lists exactly the newest chain of the log
}

// listAgain is how long a backup trusts what it knows of a directory that does not seem to change. A mount may report
// a change late.
const listAgain = 24 * time.Hour

// unchanged reports whether the files are still those, as far as two questions tell.
func (f files) unchanged(dir backend.Dir) bool {
	now, err := directoryOf(dir)
	if err != nil || now != f.directory || time.Since(f.Listed).Abs() > listAgain {
		return false
	}
	dat, err := os.Stat(dir.Path(string(f.Chain) + layout.DatExt)) // repozo appends to it
	return err == nil && dat.Size() == f.Dat
}

// directory is the state of a repository's own directory and of its log: as long as it is the same, no name was made,
// removed or renamed there.
type directory struct {
	Device   uint64    `json:"device"`
	Inode    uint64    `json:"inode"`
	Modified time.Time `json:"modified_at"`
	Log      time.Time `json:"log_modified_at"`
}

// place names the file system that the directory is on. A copy of the repository on another one is another place.
func (d directory) place(dir backend.Dir) string {
	return fmt.Sprintf("%s on device %d", dir, d.Device)
}

func directoryOf(dir backend.Dir) (directory, error) {
	var own, log unix.Stat_t
	if err := unix.Stat(string(dir), &own); err != nil {
		return directory{}, fmt.Errorf("repository %s: %w", dir, err)
	}
	if err := unix.Stat(dir.Path(history.Dir), &log); err != nil && err != unix.ENOENT {
		return directory{}, fmt.Errorf("repository %s: %w", dir, err)
	}
	return directory{uint64(own.Dev), own.Ino, time.Unix(own.Mtim.Unix()).UTC(), time.Unix(log.Mtim.Unix()).UTC()}, nil
}

// tick is more than any file system's unit of time. Two changes within one unit have the same time.
const tick = 2 * time.Second

// mark returns the state in a form that tells every later change: a directory whose last change is too young for that
// gets an earlier time, which no later change can have. It returns the zero directory when this account may not do so.
func mark(dir backend.Dir) directory {
	d, err := directoryOf(dir)
	for path, at := range map[string]time.Time{string(dir): d.Modified, dir.Path(history.Dir): d.Log} {
		if err == nil && time.Since(at) < tick {
			err = os.Chtimes(path, time.Time{}, time.Now().Add(-2*tick))
		}
	}
	if err == nil {
		d, err = directoryOf(dir)
	}
	if err != nil {
		return directory{}
	}
	return d
}

// CheckLost returns an error for a repository without a log if this host has seen an entry there. No standby would
// follow a new history in its place, and a former master could take the place of its successor. The host backs up data
// and blobs there; blobs may be "".
func CheckLost(ctx context.Context, repo backend.Source, data, blobs string) error {
	return ReadHint(ctx, repo, ownHint).checkLost(repo, data, blobs)
}

func (h Hint) checkLost(repo backend.Source, data, blobs string) error {
	seen := h.Log.Head.Name
	if seen == (history.Name{}) {
		return nil
	}
	where := repo.String()
	again := fmt.Sprintf("zodbrepl backup -f %s -r %s", fault.Quote(data), fault.Quote(where))
	if blobs != "" {
		again += " --blobs " + fault.Quote(blobs)
	}
	return fault.New(fault.Gap, "the log of %s is lost: there was an entry %s, and there is none now", where, seen).
		Keeping("nothing was written").
		Remedy("let a target that has this history bring it back: %s --ship TARGET; or bring %s back from a copy; "+
			"only if there is none, begin a new history: rm -r %s, then back up again", again,
			where+"/"+history.Dir, where+"/"+layout.HintsDir)
}
