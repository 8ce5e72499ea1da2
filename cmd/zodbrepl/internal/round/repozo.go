package round

import (
	"context"
	"errors"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/prune"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// repozo is the Master of that command. It knows no policy, so it can tell neither which chains a copy should have,
// nor whether blobs are meant to be hard links.
type repozo struct{ *Master }

func newRepozo(ctx context.Context, o Options) (repozo, error) {
	m, err := New(ctx, o)
	if err != nil {
		return repozo{}, err
	}
	m.fill = func(context.Context) {}
	m.audit.BlobLink = nil
	if m.Backup.KillOld {
		m.Backup.Veto = prune.VetoOfTargets(m.DB, o.Connect)
	}
	return repozo{m}, nil
}

// hasDonors reports whether this host has shipped the repository to a target, from which the audit can heal it.
func (m repozo) hasDonors(ctx context.Context) bool {
	targets, _ := m.DB.Copies(ctx, site.Remembered)
	return len(targets) > 0
}

// auditBeforeKillOld audits the repository if that is due, before a full backup with -k removes the old chains.
func (m repozo) auditBeforeKillOld(ctx context.Context) {
	if !m.hasDonors(ctx) {
		return
	}
	if st, _, err := node.ReadState(ctx, m.DB.Data); err == nil && st.Role != node.Standby { // else the backup refuses
		m.audit.Turn(ctx, m.DB.CopyAt(site.Own, m.DB.Repository))
	}
}

// backUpOrBeginAnew makes an increment. If the newest chain is damaged and cannot be healed, it makes a full
// backup: a line in a crontab cannot ask for one, so there would be no more backups. Healing comes first, because a
// full backup in the place of a lost entry would diverge from the targets.
func (m repozo) backUpOrBeginAnew(ctx context.Context) (incremental.BackupResult, error) {
	o := m.Backup
	var damage error
	if o.Deep && !o.Full { // without -Q, the real repozo reads the repository too
		if err := m.DB.RefuseTarget(ctx); err != nil {
			return incremental.BackupResult{}, err
		}
		damage = m.verifyNewestChain(ctx)
		if m.healFromDonors(ctx, damage) {
			damage = m.verifyNewestChain(ctx)
		}
		if damage != nil && !newFullHelps(damage) {
			return incremental.BackupResult{}, damage
		}
		o.Full = damage != nil
	}

	res, err := m.backUp(ctx, o)
	if m.healFromDonors(ctx, err) {
		res, err = m.backUp(ctx, o)
	}
	if err != nil && !o.Full && newFullHelps(err) && !m.isDamageInData(err) {
		damage = err
		o.Full = true
		if res, err = m.backUp(ctx, o); err != nil {
			err = errors.Join(damage, err)
		}
	}

	switch {
	case err != nil:
	case damage != nil:
		m.log().Warn("a new full backup was made, because the newest chain cannot be used", "increment", res.File,
			"err", damage)
	default:
		warnOfFull(m.log(), res)
	}
	return res, err
}

// healFromDonors is heal for a repository that only repozo may use, and that must then get no findings.
func (m repozo) healFromDonors(ctx context.Context, err error) bool {
	if !auditor.MayBeDamage(err) || !m.hasDonors(ctx) {
		return false
	}
	m.audit.BackedUp(ctx, err)
	return m.heal(ctx, err)
}

// newFullHelps reports whether err is about stored increments, so that only a full backup lets the backups continue.
func newFullHelps(err error) bool {
	if errors.Is(err, fault.Refused) || errors.Is(err, fault.Diverged) || errors.Is(err, fault.Busy) ||
		errors.Is(err, context.Canceled) {
		return false
	}
	return fault.IsUnusable(err)
}

// isDamageInData reports whether err is about damage in Data.fs.
func (m repozo) isDamageInData(err error) bool {
	var corrupt *filestorage.CorruptError
	return errors.As(err, &corrupt) && corrupt.File == m.DB.Data
}

// verifyNewestChain reads the stored increments of the newest chain. Those with an entry need no decompression.
func (m repozo) verifyNewestChain(ctx context.Context) error {
	c, err := catalog.Read(ctx, m.Repository, catalog.Options{Skim: true})
	if err != nil || len(c.Chains) == 0 {
		return err
	}
	newest := c.Newest()
	for _, p := range newest.Problems {
		if newFullHelps(p) {
			return p
		}
	}
	for _, inc := range newest.Increments {
		if inc.Entry != nil {
			err = inc.VerifyStored(ctx, m.Repository)
		} else {
			err = c.Repo.Copy(ctx, inc, io.Discard)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
