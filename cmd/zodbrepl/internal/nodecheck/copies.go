package nodecheck

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// ownRepositoryFindings warns if a standby could not back up as the master.
func (n Node) ownRepositoryFindings(ctx context.Context) []monitor.Finding {
	own := n.DB.AsMaster()
	st, _, err := node.ReadState(ctx, n.DB.Data) // the status has reported an error
	if own == "" || err != nil || st.Role != node.Standby {
		return nil
	}
	if from, _, _ := n.DB.Followed(); from.LeadsTo(n.DB.Configured.Repository) { // the status covers that repository
		return nil
	}

	limit := timeout.Limit{Where: own, After: n.Timeout}
	if err := timeout.Do(ctx, limit, func() error { return st.FirstBackupRefusal(ctx, own) }); err != nil {
		return []monitor.Finding{{Level: triage.Warning, Text: fault.Line(err), Next: fault.NextStep(err)}}
	}
	return nil
}

// plainTextFindings reports each new target that gets no backups because it has no key.
func (n Node) plainTextFindings(ctx context.Context, s monitor.Status) (found []monitor.Finding) {
	repo := n.readableRepository(s)
	if repo == "" || len(n.DB.Targets) == 0 {
		return nil
	}

	shipped := site.ParseAll(hints.Targets(ctx, repo))
	for _, target := range n.DB.Targets {
		hasBackups := slices.ContainsFunc(shipped, target.Is) || slices.ContainsFunc(s.Copies,
			func(c monitor.Copy) bool { return c.LastTID != 0 && site.Parse(c.Where).Is(target) })
		if target.Key != "" || hasBackups {
			continue
		}
		if err := n.RefusePlainText(target); err != nil {
			f := monitor.Finding{Level: triage.Critical, Text: fault.Line(err), Next: fault.NextStep(err)}
			found = append(found, f)
		}
	}
	return found
}
