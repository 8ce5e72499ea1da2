package auditstate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/internal/sys/clock"
)

// Forget removes the evidence of a copy that is empty again. It still misses its chains.
func (o Of) Forget(ctx context.Context) error {
	return o.Repository.Remove(ctx, o.File(string(Present)), o.File(string(Intact)), o.File(endsExt))
}

// NoteEmptied is Forget, and makes check warn until a person has looked.
func (o Of) NoteEmptied(ctx context.Context) error {
	now, err := clock.Now()
	if err = cmp.Or(err, o.Forget(ctx)); err == nil && !o.WasEmptied(ctx) {
		_, err = o.AddHealing(ctx, Healing{At: now.UTC(), WasEmpty: true}, now)
	}
	return err
}

// NoteCopiedAgain is NoteEmptied for a copy that gets no regular shipments. No prune waits for it, and only a check
// that has it as a target warns.
func (o Of) NoteCopiedAgain(ctx context.Context) error {
	now, err := clock.Now()
	isNoted := slices.ContainsFunc(o.Healings(ctx, now), Healing.IsLoss)
	if err = cmp.Or(err, o.ForgetChains(ctx), o.Forget(ctx)); err == nil && !isNoted {
		_, err = o.AddHealing(ctx, Healing{At: now.UTC(), WasEmpty: true, IsWholeCopy: true}, now)
	}
	return err
}

// WasEmptied reports whether the warning of NoteEmptied stands.
func (o Of) WasEmptied(ctx context.Context) bool {
	return slices.ContainsFunc(o.Healings(ctx, time.Time{}),
		func(h Healing) bool { return h.WasEmpty && !h.IsWholeCopy })
}
