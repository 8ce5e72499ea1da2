package export

import (
	"cmp"
	"context"
	"crypto/sha256"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
)

// verify decides from which file the records of a plan are written, and says so in the result. If the plan is of a
// Data.fs that is ahead of its backup, verify compares each record that the backup has too. If that is all of them, at
// the same path, the export is written from the backup.
func (e *exporter) verify(ctx context.Context, p *plan) error {
	if e.backup.Chain == "" {
		e.res.Data = e.Data
		return nil
	}
	e.res.Repository, e.res.Chain = e.Source.String(), e.backup.Chain
	if e.match.Backup == nil {
		e.res.VerifiedObjects = e.res.Objects
		return nil
	}

	end, _, err := e.backup.Last()
	if err != nil {
		return err
	}
	isLater := false
	for _, oid := range p.order {
		r, err := p.view.Load(oid)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if r.TID > end.TID {
			isLater = true
		} else if err := e.compare(oid, r); err != nil {
			return err
		}
	}

	if isLater || !e.backupHasPath(ctx) {
		e.res.Data = e.Data
		return nil
	}
	p.view = e.backup.View
	e.res.LastTID, e.res.LastTime = end.TID, end.TID.Time()
	return nil
}

// backupHasPath reports whether the end of the backup is a recovery point that has the object as it was found.
func (e *exporter) backupHasPath(ctx context.Context) bool {
	return e.match.Path == "" || e.backup.Leads(ctx, graph.Typable(e.match.Path), e.match.OID)
}

// compare returns an error unless the backup has the same record of an object as Data.fs, or neither has one.
func (e *exporter) compare(oid filestorage.OID, r graph.Record) error {
	backedUp, err := e.backup.Load(oid)
	if err != nil {
		return err
	}
	have, err := digest(r)
	if err != nil {
		return err
	}
	want, err := digest(backedUp)
	if err != nil {
		return err
	}

	if have != want {
		return fault.New(fault.Corrupt, "the record of oid %#x in %s differs from its backup", uint64(oid), e.Data).
			Remedy("%s", fault.Run("verify", "-f", e.Data, "-r", e.Source))
	}
	if r.Exists {
		e.res.VerifiedObjects++
	}
	return nil
}

// digest returns the hash of the data of a record, and zero for an object that does not exist.
func digest(r graph.Record) (sum [sha256.Size]byte, err error) {
	if !r.Exists {
		return sum, nil
	}
	h := sha256.New()
	_, err = r.WriteTo(h)
	h.Sum(sum[:0])
	return sum, err
}
