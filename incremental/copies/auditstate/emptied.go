package auditstate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/diskspace"
)

// Forget removes the evidence of a copy that is empty again. It still misses its chains. The time of the last turn of
// verify stays, or the next one would be overdue at once.
func (o Of) Forget(ctx context.Context) error {
	last := o.Read(ctx, Intact)
	if err := o.forgetAudit(ctx); err != nil {
		return err
	}
	err := o.Repository.Remove(ctx, o.File(ctx, string(Intact)), o.File(ctx, endsExt))
	if err != nil || last.Tried.IsZero() {
		return err
	}
	return o.Write(ctx, Intact, Record{Tried: last.Tried, WasAway: last.WasAway})
}

// EmptiedOn returns the record for a copy that is found empty on a file system, and had its backups on an earlier one.
// Either may be unknown.
func EmptiedOn(now, earlier diskspace.Mount) Healing {
	return Healing{WasEmpty: true, MissingMount: now.Missing(earlier), IsNewDisk: now.Replaces(earlier)}
}

// NoteEmptied is Forget, and makes check warn until the audit ends that. h is from EmptiedOn. The healings end, since
// the copy may be on another disk.
func (o Of) NoteEmptied(ctx context.Context, h Healing) error {
	if err := o.Forget(ctx); err != nil {
		return err
	}

	known, _ := o.Emptied(ctx)
	h.At = clock.Now(ctx).UTC()
	h.MissingMount = cmp.Or(h.MissingMount, known.MissingMount)
	h.IsSetAside = h.IsSetAside || known.IsSetAside && h.At.Sub(known.At).Abs() < 24*time.Hour // its first backup
	losses := slices.DeleteFunc(o.Healings(ctx, h.At), func(was Healing) bool { return was.Lost == "" || h.IsNewDisk })
	return o.writeHealings(ctx, append(losses, h))
}

// NoteCopiedAgain is NoteEmptied for a copy that gets no regular shipments. It misses no chain, and only a check that
// has it as a target warns.
func (o Of) NoteCopiedAgain(ctx context.Context, h Healing) error {
	h.IsWholeCopy = true
	return cmp.Or(o.ForgetChains(ctx), o.NoteEmptied(ctx, h))
}

// Emptied returns the record of NoteEmptied, if its warning stands.
func (o Of) Emptied(ctx context.Context) (Healing, bool) {
	for _, h := range slices.Backward(o.Healings(ctx, time.Time{})) {
		if h.WasEmpty {
			return h, true
		}
	}
	return Healing{}, false
}

// WasEmptied reports whether the warning of NoteEmptied stands.
func (o Of) WasEmptied(ctx context.Context) bool {
	_, ok := o.Emptied(ctx)
	return ok
}

// MissingMount returns the mount point of the copy if nothing was mounted there at the last backup or shipment, and
// otherwise "". What the path shows then is on the disk below.
func (o Of) MissingMount(ctx context.Context) string {
	h, _ := o.Emptied(ctx)
	return h.MissingMount
}

// NoteMounted ends the warning of a missing mount point if that has a file system again.
func (o Of) NoteMounted(ctx context.Context, now diskspace.Mount) error {
	return o.EndHealings(ctx, func(h Healing) bool { return h.MissingMount != "" && now.Has(h.MissingMount) })
}

// NoteRefilling records that an emptied repository gets its earlier chains from its targets.
func (o Of) NoteRefilling(ctx context.Context) error {
	all := read[[]Healing](ctx, o, healedExt)
	for i, h := range all {
		all[i].IsRefilling = h.WasEmpty
	}
	return o.writeHealings(ctx, all)
}

// EndHealings removes the records whose cause has gone. It writes nothing if there is none.
func (o Of) EndHealings(ctx context.Context, hasEnded func(Healing) bool) error {
	all := read[[]Healing](ctx, o, healedExt)
	if !slices.ContainsFunc(all, hasEnded) {
		return nil
	}
	return o.writeHealings(ctx, slices.DeleteFunc(all, hasEnded))
}

func (o Of) writeHealings(ctx context.Context, all []Healing) error {
	if len(all) == 0 {
		return o.Repository.Remove(ctx, o.File(ctx, healedExt))
	}
	return o.write(ctx, healedExt, all)
}
