package restore

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity"
	"zodbrepl/restore/integrity/lostobjects"
)

// examine examines the objects of a recovered Data.fs. Only those of the newest moment can be a fault: the master may
// have repaired an object since an earlier one.
func (d *drill) examine(ctx context.Context, state *objects.State, isNewest bool, m *repository.DrilledMoment) error {
	report, err := state.Check(ctx, objects.Options{})
	m.Examined, m.Unexamined, m.Unreadable, m.Missing = report.Examined, report.Unexamined, report.Unreadable,
		report.Missing
	if err != nil || !isNewest {
		return err
	}
	fresh, err := d.sortDangling(ctx, report)
	switch isUnreadable := func(p objects.Problem) bool { return p.Kind == objects.Unreadable }; {
	case err != nil:
		return err
	case report.Unreadable > 0:
		first := report.Problems[slices.IndexFunc(report.Problems, isUnreadable)]
		return d.objectError(ctx, first, fault.Count(report.Unreadable, "unreadable object"), fault.Step{})
	case len(fresh) > 0:
		return d.objectError(ctx, problemOf(report, fresh[0]),
			"new references to "+fault.Count(len(fresh), "missing object"),
			fault.Stepf("\nto accept these references: %s", fault.Run("drill", "--accept-dangling")))
	}
	return nil
}

func (d *drill) objectError(ctx context.Context, first objects.Problem, what string, more fault.Step) error {
	found := []objects.Problem{first}
	_ = integrity.FindWhole(ctx, d.Place, found) // the problem is reported without a recovery point then
	return fault.New(fault.Corrupt, "the database has %s; the first: %s", what, found[0]).
		Remedy("on the master, list them with the command that stores them again: %s%s",
			fault.Run("repair", "-f", "DATA.FS", "-r", "REPOSITORY"), more)
}

// problemOf returns the problem of a missing object, also if the report does not list it.
func problemOf(report objects.Report, oid filestorage.OID) objects.Problem {
	if i := slices.IndexFunc(report.Problems, func(p objects.Problem) bool { return p.OID == oid }); i >= 0 {
		return report.Problems[i]
	}
	referrer, _ := report.MissingOIDs.Get(oid)
	return objects.Problem{Kind: objects.Missing, OID: oid, Problem: "is missing",
		Referrer: new(filestorage.OID(referrer))}
}

// sortDangling returns the missing objects that are a fault, and makes the others the known ones.
func (d *drill) sortDangling(ctx context.Context, report objects.Report) (fresh []filestorage.OID, err error) {
	earlier := d.dangling
	if d.AcceptDangling {
		earlier = &repository.KnownDangling{Count: report.Missing} // a number without a list stands for any objects
	}
	accepted, fresh, err := lostobjects.Accept(ctx, d.Place, earlier, report.MissingOIDs)
	if err != nil {
		return nil, err
	}

	known := &repository.KnownDangling{Count: int64(len(accepted)), OIDs: []filestorage.OID{}}
	known.OIDs = append(known.OIDs, accepted[:min(len(accepted), objects.Listed)]...)
	if known.Count > 0 && d.dangling == nil && !d.AcceptDangling {
		d.Log.Warn("the database refers to missing objects, as its oldest backup does; later drills only count them",
			"objects", known.Count, "err", problemOf(report, known.OIDs[0]).String(),
			"next", "list them on the master: zodbrepl repair --dry-run")
	}
	d.dangling = known
	return fresh, nil
}
