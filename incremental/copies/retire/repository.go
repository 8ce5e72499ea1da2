package retire

import (
	"context"
	"path"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// formerRepository plans the retirement of what the path of the repository has lost: its disk, or its log. The
// repository itself stays in service.
func (s Site) formerRepository(ctx context.Context) (p Plan, _ error) {
	records, point := auditstate.OfOwn(s.home()), ""
	if s.home() != "" {
		point = records.MissingMount(ctx)
	}

	switch {
	case s.hasLostLog(ctx):
		p = newPlan("the lost history of " + s.Copies[0].Name())
		p.Save = fault.Text("to keep that history, restore the log from a target or a copy")
		p.Afterwards = fault.Stepf("begin the new history: %s", fault.Run("backup"))
		p.Apply = s.forgetHistory
	case point != "":
		p = newPlan("the disk that was mounted at " + point)
		p.Save = fault.Stepf("to keep using that disk, mount %s", point)
		p.Apply = func(ctx context.Context) error {
			return records.EndHealings(ctx, func(h auditstate.Healing) bool { return h.MissingMount != "" })
		}
	default:
		return p, fault.New(fault.Usage, "%s is the repository, not a target", s.Copies[0].Name()).
			Keeping("nothing was retired").Remedy("to retire a target, give the repository that ships to it with -r")
	}
	p.IsUnknown = true
	p.NeedsDiscard = true
	return p, nil
}

func (s Site) hasLostLog(ctx context.Context) bool {
	if s.home() == "" {
		return false
	}
	log, err := repository.ReadLog(s.home()).Listing(ctx)
	return err == nil && len(log.Entries) == 0 && hints.ReadOwn(ctx, s.home()).CheckLost(s.home(), s.Data, "") != nil
}

// ownHint is the record by which a backup knows that the repository has had a log.
const ownHint = auditstate.Dir + "/own"

// forgetHistory removes all hints. ownHint goes last, so after a crash the log still counts as lost.
func (s Site) forgetHistory(ctx context.Context) error {
	lock, err := repository.Lock(ctx, s.home())
	if err != nil {
		return err
	}
	defer lock.Close()
	if !s.hasLostLog(ctx) {
		return fault.New(fault.Refused, "the log of %s is back", s.home())
	}

	files, err := s.home().List(ctx, auditstate.Dir)
	if err != nil {
		return err
	}
	var names []string
	for _, f := range files {
		if name := path.Join(auditstate.Dir, f.Name()); name != ownHint && !f.IsDir() {
			names = append(names, name)
		}
	}
	if err := s.home().Remove(ctx, names...); err != nil {
		return err
	}
	return s.home().Remove(ctx, ownHint)
}
