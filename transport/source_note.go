package transport

import (
	"context"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
)

// noteSource tells backups of this host that the target is no place for them. A target that is filled once may be
// meant to become the repository, and so may one that gets the whole history.
func (s *shipment) noteSource(ctx context.Context) {
	isRegular := s.AfterBackup || !s.All && s.sent != history.Ref{}
	epoch := s.from.Hint().Head.Epoch // the master of another epoch replaces the note
	noted := hints.SourceNoted{Epoch: epoch, Data: s.data}
	isNoted := !s.isNew && s.hint.SourceNoted == noted
	if !isRegular || s.data == "" || LocalDir(s.where) == "" || isNoted {
		return
	}
	if !hasBackedUp(ctx, s.Repository) { // it is itself a copy
		return
	}
	note := hints.SourceNote{Repository: s.Repository.String(), Data: s.data, Target: LocalDir(s.where)}
	if hints.WriteSource(ctx, s.target, s.hint.Host, note) == nil {
		s.hint.SourceNoted = noted
	}
}

// RefuseTarget refuses a backup of a Data.fs into a directory to which this host ships its backups. The directory and
// the repository would give the next number to different entries, and no shipment could follow. It allows the backup
// if the repository is empty, or ends in an earlier epoch: Prepare then continues what the directory has.
//
// source is the repository whose target the directory is by the configuration; "": only the note of a shipment counts.
func RefuseTarget(ctx context.Context, dir backend.Dir, data string, source backend.Dir) error {
	replace := fault.Text("change the configuration")
	note, isNoted := hints.ReadSource(ctx, dir)
	if isNoted && isSameDir(ctx, dir, backend.Dir(note.Target)) { // a copy of a target is none
		if path, err := incremental.ResolveData(data); err == nil && note.Data == history.Printable(path) {
			source = backend.Dir(note.Repository)
			replace = fault.Stepf("take it out of any configured targets, then: %s",
				fault.Run("retire", note.Target, "--discard", "-r", source))
		}
	}
	if source == "" {
		return nil
	}
	here := repository.ReadLog(dir).Sight(ctx, history.Line{}, history.Hint{})
	own, err := timeout.Get(ctx, timeout.Limit{Where: source, After: defaultTimeout}, func() (history.Sight, error) {
		s := repository.ReadLog(source).Sight(ctx, history.Line{}, history.Hint{})
		return s, s.Err
	}, nil)
	isOther := here.Lineage != "" && here.Lineage != own.Lineage // no shipment can follow in any case
	if err == nil && (own.Lineage == "" || isOther || own.Hint().Head.Epoch < here.Hint().Head.Epoch) {
		return nil
	}
	return fault.New(fault.Refused, "%s is a target of the repository %s, and would take no more shipments after a "+
		"backup of its own", dir, source).Keeping("nothing was backed up").
		Remedy("back up into the repository, and ship: %s\n"+
			"for a separate backup, give an empty directory\n"+
			"if the target is to replace the repository for good: %s",
			fault.Run("backup", "-f", data, "-r", source, "--target", dir), replace)
}
