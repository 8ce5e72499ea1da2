package auditstate

import (
	"context"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/crashpoint"
)

// Disks may take turns at the path of a target. The records are those of the disk that is there. When the log of a
// target has gone back, they are set aside. A log does not change while its disk is away, so its last
// entry identifies the disk when it returns, on any kind of storage, and also if one disk began as a clone of
// another.

// Away is what is known of a disk that is away. It is stored like a Reach, and raises no alarm.
type Away struct {
	Head     history.Ref `json:"away_since"` // the last entry that was shipped there
	Chains   []Reach     `json:"chains,omitempty"`
	Healings []Healing   `json:"healings,omitempty"`
	Intact   Record      `json:"verification,omitzero"`
}

// maxAway is the number of disks that are remembered for a path; the one that has been away longest goes first. A disk
// that is emptied or dies looks as if it were away.
const maxAway = 32

// AwayDisks returns the disks that are away from the path of the copy, the one with the oldest log first.
func (o Of) AwayDisks(ctx context.Context) []Away {
	found, _ := o.readReaches(ctx) // Reaches reports the error
	return found.away
}

// Unmounted returns the disk that belongs at a missing mount point, or the zero value if that is unknown. The
// directory below a mount point is set aside without chains.
func (o Of) Unmounted(ctx context.Context) Away {
	for _, a := range slices.Backward(o.AwayDisks(ctx)) {
		if len(a.Chains) > 0 {
			return a
		}
	}
	return Away{}
}

// Exchange is for a target whose log had reached left, and now ends before that, with found; zero: it has no log. It
// sets the records aside. If found identifies a disk that was away, Exchange brings its records back and reports true;
// the caller then records the new end of the log, and calls Returned. Otherwise the records also stay in force, since
// the disk may be the same, and have lost its end or all.
//
// A crash leaves some chains of both disks in force, and the next shipment repeats the exchange. At the point:
//
//	"disk set aside"   the records of the former disk, both in force and set aside
func (o Of) Exchange(ctx context.Context, left, found history.Ref) (isKnown bool, _ error) {
	records, err := o.readReaches(ctx)
	if err != nil {
		return false, err
	}
	chains, away := records.reaches, records.away
	var back Away
	if i := slices.IndexFunc(away, func(a Away) bool { return a.Head == found }); i >= 0 {
		back, isKnown = away[i], true
	}

	gone := Away{Head: left, Chains: slices.Clone(chains), Healings: read[[]Healing](ctx, o, healedExt)}
	gone.Intact = o.Read(ctx, Intact)
	if err := o.setAside(ctx, gone.withoutChainsOf(back), away, found); err != nil {
		return false, err
	}
	crashpoint.At(ctx, "disk set aside")
	if !isKnown {
		return false, nil
	}

	if err := o.ReplaceReaches(ctx, chains, back.Chains); err != nil {
		return false, err
	}
	if err := o.writeHealings(ctx, back.Healings); err != nil {
		return false, err
	}
	back.Intact.Tried = gone.Intact.Tried // these two describe the job, not the disk
	back.Intact.Failure = gone.Intact.Failure
	if err := o.Write(ctx, Intact, back.Intact); err != nil {
		return false, err
	}
	return true, o.forgetAudit(ctx)
}

// MeetDisk follows an Exchange for a disk that this host has never seen. None of the records in force are about it.
// An examination that was overdue at this path stays so. After a crash, the next shipment repeats both.
func (o Of) MeetDisk(ctx context.Context) error {
	if err := o.writeHealings(ctx, nil); err != nil {
		return err
	}
	return o.replaceReachesByGap(ctx, o.Forget)
}

// DoubtReaches is for records that may be those of another disk or bucket, and makes an audit due.
func (o Of) DoubtReaches(ctx context.Context) error { return o.replaceReachesByGap(ctx, o.forgetAudit) }

// replaceReachesByGap forgets which chains the copy has had, and keeps that it is owed them. So the missing ones are
// sent like those of an outage, without an alarm. forget must make an audit due, which notes the chains again.
func (o Of) replaceReachesByGap(ctx context.Context, forget func(context.Context) error) error {
	known, err := o.Reaches(ctx)
	if err != nil {
		return err
	}
	from := o.Read(ctx, Present).Gap.From
	for _, r := range known {
		if from == (history.Name{}) || r.Chain.Compare(from) < 0 {
			from = r.Chain
		}
	}

	if err := forget(ctx); err != nil {
		return err
	}
	if err := o.SetGap(ctx, Gap{From: from}); err != nil {
		return err
	}
	return o.ReplaceReaches(ctx, known, nil)
}

// Returned forgets that the disk whose log ended with head was away.
func (o Of) Returned(ctx context.Context, head history.Ref) error {
	return o.removeAway(ctx, slices.DeleteFunc(o.AwayDisks(ctx), func(a Away) bool { return a.Head != head }))
}

// withoutChainsOf corrects the records of a disk that was taken for another one, which has now returned.
func (a Away) withoutChainsOf(other Away) Away {
	if slices.ContainsFunc(a.Healings, func(h Healing) bool { return h.WasEmpty }) {
		a.Chains = nil // it may not have received them yet; its next audit notes those that it has
	}
	a.Healings = slices.DeleteFunc(a.Healings, func(h Healing) bool {
		return h.WasEmpty || slices.ContainsFunc(other.Chains, func(r Reach) bool { return string(r.Stamp) == h.Lost })
	})
	return a
}

// setAside stores the record of a disk, and removes those that it replaces. Two disks whose logs end alike cannot be
// told apart, so they share a record with the chains that both have.
func (o Of) setAside(ctx context.Context, gone Away, away []Away, found history.Ref) error {
	var outdated []Away
	for i, a := range away {
		if a.Head == gone.Head {
			gone.Chains = slices.DeleteFunc(gone.Chains, func(r Reach) bool { return !slices.Contains(a.Chains, r) })
			gone.Healings = a.Healings
			gone.Intact = a.Intact
		}
		if a.Head == gone.Head || i <= len(away)-maxAway && a.Head != found {
			outdated = append(outdated, a)
		}
	}

	name, content := o.encode(ctx, gone)
	isStored := func(a Away) bool {
		stored, _ := o.encode(ctx, a)
		return stored == name
	}
	if !slices.ContainsFunc(outdated, isStored) {
		if err := o.Repository.Create(ctx, name, content); err != nil {
			return err
		}
	}
	return o.removeAway(ctx, slices.DeleteFunc(outdated, isStored))
}

func (o Of) removeAway(ctx context.Context, disks []Away) error {
	var names []string
	for _, a := range disks {
		name, _ := o.encode(ctx, a)
		names = append(names, name)
	}
	return o.Repository.Remove(ctx, names...)
}
