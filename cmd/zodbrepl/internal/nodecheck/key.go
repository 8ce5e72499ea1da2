package nodecheck

import (
	"context"
	"fmt"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// recoveryKeyFindings warns of a recovery.key that would be lost with the master. init removes it when it sees a copy.
func (n Node) recoveryKeyFindings(ctx context.Context, s monitor.Status) []monitor.Finding {
	if s.Role == "" || s.Role == string(node.Standby) || n.DB.Configured.Data == "" {
		return nil
	}
	confirm := n.initStep("--key", "COPY")
	found, err := timeout.Get(ctx, n.diskLimit("the keys"), func() ([]monitor.Finding, error) {
		path, target := n.DB.SpareRecoveryKey()
		if path == "" {
			return nil, nil
		}
		return []monitor.Finding{{Level: triage.Warning,
			Text: fmt.Sprintf("%s can be recovered only with %s, which is still on this master", target.Name, path),
			Next: fault.Stepf("copy it to two places that survive the loss of this site, then as root: %s", confirm),
		}}, nil
	}, nil)
	if err != nil {
		return []monitor.Finding{{Level: triage.Warning, Next: fault.Text("check the disk of the key files"),
			Text: "cannot tell whether recovery.key is still on this master: " + fault.Line(err)}}
	}
	return found
}
