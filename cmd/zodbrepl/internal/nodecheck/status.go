package nodecheck

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/coverage"
	"zodbrepl/incremental/hints"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// readStatus reads the Data.fs, its copies, and the repository that it follows.
func (n Node) readStatus(ctx context.Context, o Options) (s monitor.Status, err error) {
	open, err := n.Connect(ctx)
	if err != nil {
		return s, err
	}
	status := monitor.StatusOptions{Data: n.DB.Data, Blobs: n.DB.Blobs, WithReach: o.WithReach,
		IsRollbackPending: n.DB.Data != "" && rollback.ReadPending(ctx, n.DB.Data).IsUnrecorded()}

	copies := n.DB.Written().Open(open)
	defer copies.Close()
	if err := copies.Err(); err != nil {
		return s, err
	}
	for _, c := range copies {
		status.Places = append(status.Places, monitor.Place{Source: c.Place, Local: c.Local()})
		if o.WithReach {
			status.Policies = append(status.Policies, c.Policies())
		}
	}

	from, st, err := n.DB.Followed()
	if err != nil && !o.Offline {
		return s, err
	}
	if from.Name != "" && !o.Offline {
		if st.Role != node.Standby {
			from = from.Among(n.DB.Targets...) // a master may no longer have the key with which it followed
		}
		place, err := open(from)
		if err != nil {
			return s, err
		}
		defer place.Close()
		status.Source = place
		status.Local = from.Local()
	}

	s, err = monitor.ReadStatus(ctx, status)
	if err != nil || !o.WithReach {
		return s, err
	}

	versions := coverage.Versions{MayAsk: o.MayAskBuckets, Repository: n.readableRepository(s)}
	for _, p := range status.Places {
		s.Notes = append(s.Notes, versions.Notes(ctx, p.Source)...)
	}
	s.Notes = append(s.Notes, n.retentionNotes(ctx, s, st)...)
	if s.Data != "" {
		s.Notes = append(s.Notes, savedNotes(s.Data)...)
	}
	return s, nil
}

// readableRepository returns the directory of the node's repository if the status could read it, and else "": the
// directory may be unresponsive, or not mounted.
func (n Node) readableRepository(s monitor.Status) backend.Dir {
	if len(s.Copies) == 0 || s.Copies[0].Problem != "" {
		return ""
	}
	return backend.Dir(n.DB.Repository.Local())
}

// noteNewCopies starts the limits for the copies of a master that no audit has met at their address, as right after a
// move, and reports whether there are any. They count from the last backup, so that stopped backups gain no time.
func (n Node) noteNewCopies(ctx context.Context, s monitor.Status) (hasNoted bool) {
	repo := backend.Dir(n.DB.Repository.Local())
	lastBackup := s.Run(hints.Backups).Began
	hasLimit := max(n.Limits.Audited, n.Limits.CopyVerified, n.Limits.Drill, n.Limits.Verified) != 0
	if repo == "" || s.Data == "" || lastBackup.IsZero() || !hasLimit {
		return false
	}

	for _, c := range s.Copies {
		records := auditstate.Of{Repository: repo, Copy: c.Where}
		if !c.Standby && c.Problem == "" && records.NoteNew(ctx, lastBackup) {
			hasNoted = true
		}
	}
	return hasNoted
}
