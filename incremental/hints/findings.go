package hints

import (
	"context"
	"path/filepath"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// Release 10db72c kept its findings in hints. Readers include them in the record, until the command that made them
// moves them there.

// unmovedFindings are the findings that release 10db72c has left in the hint of its backups.
type unmovedFindings struct {
	leftOut string          // not "": a backup has left out the blobs
	unsaved string          // the problem of missing blobs
	lost    filestorage.TID // the last transaction that the repository had, and Data.fs did not
}

// Findings returns the findings of a local repository that are still in its hints.
func Findings(ctx context.Context, repo backend.Dir) []finding.Finding {
	return append(ReadOwn(ctx, repo).findings(repo), ReadVerification(ctx, repo).findings(repo)...)
}

// OpenFindings returns the findings about a Data.fs, which may be "", and those in a repository that are about the
// repository or about this host as its last backup there knew itself.
func OpenFindings(ctx context.Context, data string, repo backend.Source) *finding.Record {
	record := finding.Open(ctx, data, repo)
	if slices.ContainsFunc(record.All(), func(f finding.Finding) bool { return f.Epoch != 0 }) {
		path, _ := filepath.Abs(data) // a path that differs leaves the decision to the epoch
		record.For(ctx, finding.Master{Epoch: ReadOwn(ctx, repo).Log.Head.Epoch, Data: path})
	}
	return record
}

// MoveFindings stores the findings of the hint in the record, and then writes the hint without them. After a failure
// the record includes them, and the hint is unchanged.
func (h *Own) MoveFindings(ctx context.Context, repo backend.Dir, record *finding.Record) {
	if storeFindings(ctx, record, h.findings(repo)) {
		h.unmoved = unmovedFindings{}
		h.Look.Recorded = true
		_ = h.Write(ctx, repo) // else the next run moves them again, and examines them again
	}
}

// MoveFindings stores the damage in the record, and then writes the hint without it. After a failure the record
// includes the damage, and the hint is unchanged.
func (h Verification) MoveFindings(ctx context.Context, repo backend.Dir, record *finding.Record) {
	if storeFindings(ctx, record, h.findings(repo)) {
		h.Damage = Damage{}
		_ = h.Write(ctx, repo) // else the next run moves it again, and examines it again
	}
}

// storeFindings reports whether there are findings, and the record has stored all of them.
func storeFindings(ctx context.Context, record *finding.Record, found []finding.Finding) bool {
	for _, f := range found {
		if record.Add(ctx, f) != nil {
			record.Include(found...)
			return false
		}
	}
	return len(found) > 0
}

func (h Verification) findings(repo backend.Dir) []finding.Finding {
	if h.Damage == (Damage{}) {
		return nil
	}
	depth := finding.Thorough
	if h.Damage.Quick {
		depth = finding.Broad
	}
	problem := fault.New(nil, "%s", h.Damage.Problem).Remedy("%s", fault.Text(h.Damage.Next))
	return []finding.Finding{finding.New(finding.DamagedRepository, depth, repo.String(), problem)}
}

func (h Own) findings(repo backend.Dir) (found []finding.Finding) {
	if h.Look.Lacking > 0 && !h.Look.Recorded {
		found = append(found, finding.New(finding.DamagedBlobs, finding.Broad, h.Look.Directory, h.Look.Err(repo)))
	}
	if h.unmoved.leftOut != "" {
		found = append(found, finding.LeftOut(repo.String(), ""))
	}
	if h.unmoved.unsaved != "" {
		problem := fault.New(nil, "%s", h.unmoved.unsaved).Remedy("%s", fault.Run("backup"))
		found = append(found, finding.New(finding.UnsavedBlobs, finding.Recent, h.Look.Directory, problem))
	}
	if tid := h.unmoved.lost; tid != 0 {
		problem := fault.New(nil, "Data.fs is missing transaction %s, which %s has", tid, repo).
			Remedy("for details: %s", fault.Run("backup"))
		lost := finding.New(finding.LostTransactions, finding.Recent, repo.String(), problem)
		lost.TID = tid
		found = append(found, lost)
	}
	return found
}
