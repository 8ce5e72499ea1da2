package transport

import (
	"context"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/continuity"
	"zodbrepl/internal/repo/hintfacts"
	"zodbrepl/internal/sys/timeout"
)

// Prepare readies a repository for a backup whose entry the targets can take, and returns the options for that backup:
//
//   - A repository without a log continues the history of the targets: see Continue.
//   - The repository of a host that is the master again gets the newest chain from a target that is a plain directory.
//   - With TakeOver, the backup begins an epoch of this host, unless it may write the newest one.
//
// It reads no target when the repository has a log that reaches the epoch of this node.
func Prepare(ctx context.Context, c ContinueOptions, o incremental.BackupOptions) (incremental.BackupOptions, error) {
	c = c.withDefaults()
	c.TakeOver = c.TakeOver && c.isNewHost(ctx)
	o.Patches = c.MayPatch
	if len(c.Targets) > 0 {
		o.Targets = c.openBriefly
		o.RestoreLog = func(ctx context.Context) error {
			_, err := Continue(ctx, c)
			if err != nil && fault.Kept(err) == "" {
				return fault.New(nil, "").Because(err).Keeping("nothing was backed up")
			}
			return err
		}
	}
	if !c.TakeOver {
		return o, c.catchUp(ctx)
	}
	return c.takeOver(ctx, o)
}

const briefly = 10 * time.Second

// openBriefly opens the targets for a question that must not hold up a backup.
func (o ContinueOptions) openBriefly() (targets []backend.Place) {
	o.Connect.Timeout = briefly
	for _, where := range o.Targets {
		if place, err := OpenWith(where, o.Connect); err == nil { // else the shipment fails
			targets = append(targets, place)
		}
	}
	return targets
}

// hasBackedUp reports whether this host has written an entry of its own to a repository, which it tests first.
func hasBackedUp(ctx context.Context, repo backend.Dir) bool {
	return hints.Own(ctx, repo).Exclusive != ""
}

// catchUp gives a repository that ends before the promotion of this node what other masters have backed up since. It
// only saves time, as fetch does, so it passes over a target that cannot be read, and leaves refusals to the backup.
func (o ContinueOptions) catchUp(ctx context.Context) error {
	if o.Promoted < 2 {
		return nil
	}
	log := repository.ReadLog(o.Repository)
	own := log.Sight(ctx, history.Line{}, hints.Own(ctx, o.Repository).Log)
	if len(own.Epochs) == 0 || own.Hint().Head.Epoch >= o.Promoted {
		return nil
	}
	repo, err := repository.Open(ctx, o.Repository)
	if err != nil {
		return nil
	}
	var newest *past
	for _, where := range o.Targets {
		if LocalDir(where) == "" {
			continue
		}
		p, err := readPast(ctx, o, where)
		if err != nil || p == nil || p.head().Epoch != o.Promoted || p.mayContinue(o) != nil {
			continue
		}
		families := repo.Families()
		if delete(families, p.family); len(families) == 0 && p.isAfter(newest) { // a repository holds only one family
			newest = p
		}
	}
	if newest != nil {
		o.fetch(ctx, LocalDir(newest.where))
	}
	return ctx.Err()
}

// noteSource tells backups of this host that the target is no place for them. A target that is filled once may be
// meant to become the repository, and so may one that gets the whole history.
func (s *shipment) noteSource(ctx context.Context) {
	isRegular := s.AfterBackup || !s.All && s.sent != history.Ref{}
	epoch := s.from.Hint().Head.Epoch // the master of another epoch replaces the note
	isNoted := !s.isNew && hintfacts.IsSourceNoted(s.hint, epoch, s.data)
	if !isRegular || s.data == "" || LocalDir(s.where) == "" || isNoted {
		return
	}
	if !hasBackedUp(ctx, s.Repository) { // it is itself a copy
		return
	}
	note := hintfacts.Source{Repository: s.Repository.String(), Data: s.data, Target: LocalDir(s.where)}
	if hintfacts.WriteSource(ctx, s.target, s.hint.Host, note) == nil {
		hintfacts.SetSourceNoted(&s.hint, epoch, s.data)
	}
}

// RefuseTarget refuses a backup of a Data.fs into a directory to which this host ships its backups. The directory and
// the repository would give the next number to different entries, and no shipment could follow. It allows the backup
// if the repository is empty, or ends in an earlier epoch: Prepare then continues what the directory has.
//
// source is the repository whose target the directory is by the configuration; "": only the note of a shipment counts.
func RefuseTarget(ctx context.Context, dir backend.Dir, data string, source backend.Dir) error {
	replace := fault.Text("change the configuration")
	note, isNoted := hintfacts.ReadSource(ctx, dir)
	if isNoted && isSameDir(ctx, dir, backend.Dir(note.Target)) { // a copy of a target is none
		if path, err := incremental.ResolveData(data); err == nil && note.Data == history.Printable(path) {
			source = backend.Dir(note.Repository)
			replace = fault.Stepf("take it out of any configured targets, then: rm %s",
				fault.Quote(dir.Path(hintfacts.SourceFile)))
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

// bridgeNote is the hint that names a target which cannot continue the newest chain. If it is lost, the next shipment
// writes it again.
const bridgeNote = "bridge"

// askForFull makes Bridge ask for a full backup, and returns the error of the verdict.
func (s *shipment) askForFull(ctx context.Context, v history.Verdict) error {
	if s.data != "" {
		note := hints.Read(ctx, s.Repository, bridgeNote)
		note.Log = s.from.Hint()
		note.Seen = time.Now().UTC()
		hintfacts.SetBridgeTarget(&note, TargetName(s.where))
		remember(ctx, s.ShipOptions, bridgeNote, note)
	}
	return fault.New(continuity.ErrNeedsFull, "").Because(v.Error())
}

// bridgeAgain is how long after the begin of a full backup that failed another one is tried for a target.
const bridgeAgain = time.Hour

// Bridge returns the full backup that a shipment has asked for, because a target cannot continue the newest chain.
// Usually there is none, which costs one look. Call it after a backup, so that a full that fails delays no delta.
func Bridge(ctx context.Context, repo backend.Dir) incremental.DueFull {
	note := hints.Read(ctx, repo, bridgeNote)
	if note.Seen.IsZero() {
		return incremental.DueFull{}
	}
	own, log := hints.Own(ctx, repo), repository.ReadLog(repo)
	newest, ok, err := log.NewestIncrement(ctx, log.Sight(ctx, history.Line{}, own.Log).Line().At)
	switch {
	case err != nil || !ok:
	case newest.Data.Chain.Compare(note.Log.Head.Name) > 0:
		_ = repo.Remove(ctx, "hints/"+bridgeNote) // else the next run does
	case own.Chain.Chain != newest.Data.Chain || time.Since(own.Chain.Tried).Abs() > bridgeAgain:
		reason := hintfacts.BridgeTarget(note) + " cannot continue the chain"
		return incremental.DueFull{Reason: reason, Since: note.Seen}
	}
	return incremental.DueFull{}
}
