package rejoin

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// OwnRepository reports what a rejoin has done about the repository that the host backs up into as the master.
type OwnRepository struct {
	// Stale is that repository, if it had other entries than the followed history.
	Stale string `json:"stale_repository,omitempty"`
	// SetAside is its subdirectory that has those backups now; "" after a dry run.
	SetAside string `json:"set_aside_path,omitempty"`
}

// SetAsideStale follows a successful Run. If the own repository of the host is stale, it moves its history into a
// subdirectory, so that the host can be the master again. Nothing is deleted. After a crash the repository is as stale
// as before, and the next call continues: see repository.SetAside.
//
// A repository that cannot be read stays as it is, and fails no rejoin: a standby does not need it. check reports it,
// and the standby accepts no handover.
func SetAsideStale(ctx context.Context, o Options, own backend.Dir) (res OwnRepository, err error) {
	st, _, err := node.ReadState(ctx, o.Data)
	if err == nil {
		err = st.Identify(ctx, o.Data)
	}
	if err != nil {
		return res, err
	}

	isStale, err := st.HasStaleRepository(ctx, own, o.Source)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && o.Log != nil {
		o.Log.Warn("cannot determine whether the repository of this host is stale", "repository", own, "err", err)
	}
	if !isStale {
		return res, ctx.Err()
	}
	res.Stale = own.String()
	if o.DryRun {
		return res, nil
	}

	dir, err := setAside(ctx, o.Data, own)
	if err != nil {
		return res, fault.New(nil, "the stale history in %s cannot be set aside", own).Because(err).
			Keeping("this host is a standby, and no backup is lost").Remedy("correct that, and run rejoin again")
	}
	res.SetAside = own.Path(dir)
	return res, nil
}

func setAside(ctx context.Context, data string, own backend.Dir) (string, error) {
	lock, err := repository.Lock(ctx, own)
	if err != nil {
		return "", err
	}
	defer lock.Close()

	auditstate.Used{Data: data}.ForgetRepository(ctx, own) // first: no later call finds an empty repository stale
	return repository.SetAside(ctx, own)
}
