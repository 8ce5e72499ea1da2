package round

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// Name is the name that a backup gives to its recovery point.
type Name struct {
	Text  string
	given repository.NamedMoment // the moment that has the name; zero: none has it yet
}

// Check refuses a name that is misspelled, or that another moment has than the last commit. It must precede the round.
func (n *Name) Check(ctx context.Context, db site.Database) error {
	if n.given.Name != "" {
		return nil
	}
	name, err := repository.ParseMomentName(n.Text)
	if err != nil {
		return err
	}
	repo, err := app.LocalRepository(db.Repository)
	if err != nil {
		return err
	}
	n.given, err = repository.CheckFreeName(ctx, repo, name, func() (filestorage.TID, error) {
		return datafs.LastTID(ctx, db.Data)
	})
	return app.Keeping(err, "nothing was backed up")
}

// giveName gives the name, if there is one, to the moment at the end of a backup, and adds it to the result.
func (m *Master) giveName(ctx context.Context, res *Result) error {
	if m.Name == nil {
		return nil
	}
	err := m.storeName(ctx, res.BackupResult)
	res.Name = m.Name.given.Name
	res.NamedTID = m.Name.given.TID
	return err
}

// storeName does nothing if a moment has the name. But a full backup that was made because the chain before it may be
// bad takes the name over.
func (m *Master) storeName(ctx context.Context, r incremental.BackupResult) error {
	n := m.Name
	replacesChain := r.Action == "full" && (m.Backup.Full || m.Backup.Replaced || r.Unasked) && r.Damage == nil
	if n.given.Name != "" && !(replacesChain && r.LastTID == n.given.TID) {
		return nil
	}

	host, err := nodename.Get(ctx)
	switch {
	case r.Damage != nil: // the run fails with it
		m.log().Warn("no name was given: the backup does not have every commit intact", "moment_name", n.Text)
		return nil
	case r.LastTID == 0:
		err = fault.New(nil, "%s has no transaction", m.DB.Data).Remedy("give the name after the first commit")
	case err == nil:
		n.given, err = repository.GiveName(ctx, m.Repository, repository.NamedMoment{Name: n.Text, TID: r.LastTID,
			Lineage: r.Lineage, Epoch: r.Epoch, Host: host, Created: clock.Now(ctx)})
	}
	if err != nil {
		return fault.New(nil, "cannot give the name %q", n.Text).Because(err).Keeping("everything is backed up")
	}
	return nil
}
