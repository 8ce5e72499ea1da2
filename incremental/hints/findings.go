package hints

import (
	"context"
	"maps"
	"path/filepath"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// Release 10db72c kept its findings in hints. Readers include them in the record, until the command that made them
// moves them there.

// The keys of Hint.Told that are findings.
const (
	toldLeftOut = "blobs"
	toldLost    = "lost"          // the reason is the last transaction that the repository had
	toldUnsaved = "missing blobs" // the reason is the problem
)

// Findings returns the findings of a local repository that are still in its hints.
func Findings(ctx context.Context, repo backend.Dir) []finding.Finding {
	own, verified := Read(ctx, repo, layout.OwnHint), Read(ctx, repo, layout.VerifiedHint)
	return append(own.findings(repo), verified.findings(repo)...)
}

// OpenFindings returns the findings about a Data.fs, which may be "", and those in a repository that are about the
// repository or about this host as its last backup there knew itself.
func OpenFindings(ctx context.Context, data string, repo backend.Source) *finding.Record {
	record := finding.Open(ctx, data, repo)
	if slices.ContainsFunc(record.All(), func(f finding.Finding) bool { return f.Epoch != 0 }) {
		path, _ := filepath.Abs(data) // a path that differs leaves the decision to the epoch
		record.For(ctx, finding.Master{Epoch: Own(ctx, repo).Log.Head.Epoch, Data: path})
	}
	return record
}

// MoveFindings stores the findings of a hint in the record, and then writes the hint without them. After a failure the
// record includes them, and the hint is unchanged.
func (h *Hint) MoveFindings(ctx context.Context, repo backend.Dir, name string, record *finding.Record) {
	found := h.findings(repo)
	if len(found) == 0 {
		return
	}
	for _, f := range found {
		if record.Add(ctx, f) != nil {
			record.Include(found...)
			return
		}
	}
	h.Told, h.Damage, h.Look.Recorded = maps.Clone(h.Told), Damage{}, true
	for _, key := range []string{toldLeftOut, toldLost, toldUnsaved} {
		h.SetReason(key, "")
	}
	_ = Write(ctx, repo, name, *h) // else the next run moves them again, and examines them again
}

func (h Hint) findings(repo backend.Dir) (found []finding.Finding) {
	add := func(kind finding.Kind, depth finding.Depth, subject string, err error) {
		found = append(found, finding.New(kind, depth, subject, err))
	}
	if d := h.Damage; d != (Damage{}) {
		depth := finding.Thorough
		if d.Quick {
			depth = finding.Broad
		}
		add(finding.DamagedRepository, depth, repo.String(),
			fault.New(nil, "%s", d.Problem).Remedy("%s", fault.Text(d.Next)))
	}
	if h.Look.Lacking > 0 && !h.Look.Recorded {
		add(finding.DamagedBlobs, finding.Broad, h.Look.Directory, h.Look.Err(repo))
	}
	if h.Told[toldLeftOut] != "" {
		found = append(found, finding.LeftOut(repo.String(), ""))
	}
	if problem := h.Told[toldUnsaved]; problem != "" {
		add(finding.UnsavedBlobs, finding.Recent, h.Look.Directory,
			fault.New(nil, "%s", problem).Remedy("%s", fault.Run("backup")))
	}
	if tid, err := filestorage.ParseTID(h.Told[toldLost]); err == nil && tid != 0 {
		add(finding.LostTransactions, finding.Recent, repo.String(),
			fault.New(nil, "Data.fs is missing transaction %s, which %s has", tid, repo).
				Remedy("for details: %s", fault.Run("backup")))
		found[len(found)-1].TID = tid
	}
	return found
}
