package node

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A standby does not use its own repository. But once it is the master, its first backup must continue the log there.
// That of a former master that went back to a snapshot has other entries than the history.

// FirstBackupRefusal returns why the own repository of a standby would refuse its first backup as the master, or why
// that is not known. It changes nothing.
func (s State) FirstBackupRefusal(ctx context.Context, own backend.Source) error {
	v, sight := s.judgeFirstBackup(ctx, own, s.Line())
	if v.Rule != history.Unreadable && !errors.Is(v.Error(), fault.Diverged) {
		return nil
	}

	next := v.NextStep()
	switch {
	case v.Rule == history.Unreadable:
		next = fault.Stepf("check that %s exists, is mounted and can be read", own)
	case s.hasWritten(sight):
		next = fault.Stepf("set its history aside: %s", fault.Run("rejoin"))
	}
	return fault.New(nil, "this host could not back up as the master: %s", fault.Line(v.Error())).Remedy("%s", next)
}

// HasStaleRepository reports whether the own repository of this host ends with an entry of this host in whose place
// the history that it follows has another. A repository that only lags, or has more than a promoted host got, is not
// stale, and neither is one that another host has written last.
func (s State) HasStaleRepository(ctx context.Context, own, followed backend.Source) (bool, error) {
	log := repository.ReadLog(followed)
	there := log.Sight(ctx, history.Line{}, history.Hint{})
	if there.Err != nil || len(there.Epochs) == 0 {
		return false, there.Err
	}

	s.Lineage = there.Lineage
	line := there.Line()
	v, sight := s.judgeFirstBackup(ctx, own, line)
	if sight.Err != nil || !s.hasWritten(sight) {
		return false, sight.Err
	}
	if errors.Is(v.Error(), fault.Diverged) {
		return true, nil
	}

	// A backup would continue a log that ends before the history does, and take its entries for those of the history.
	head := sight.Line().At
	if end := line.Anchor(head.Epoch); end.Epoch != head.Epoch || end.Number < head.Number {
		return false, nil
	}
	origin, err := log.Origin(ctx, line, head)
	return origin.Head == history.Other, err
}

// judgeFirstBackup asks the judge about a backup of this node as the master of a line.
func (s State) judgeFirstBackup(ctx context.Context, own backend.Source, line history.Line) (history.Verdict,
	history.Sight) {
	n := s.View(ctx, "")
	n.Role, n.Line = history.Master, line
	sight := repository.ReadLog(own).Sight(ctx, line, history.Hint{})
	return history.Judge(history.Backup, history.View{Node: n, Log: sight}), sight
}

// hasWritten reports whether this node has written the last entry of a log of its database.
func (s State) hasWritten(log history.Sight) bool {
	if len(log.Epochs) == 0 || log.Lineage != s.Lineage {
		return false
	}
	e := log.Epochs[len(log.Epochs)-1]
	isFromHere := e.Host == history.Printable(s.Host) && e.Path == history.Printable(s.Data)
	return isFromHere || s.Node != "" && e.Node == s.Node
}
