package preflight

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/polkit"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

// execFindings reports whether this user may start the units of the setting exec, if that is a plain systemctl start.
// The setting matters only at a promotion, so no finding is worse than a warning.
func execFindings(ctx context.Context, o Options, limit time.Duration) (found []monitor.Finding) {
	units := polkit.UnitsStartedBy(o.Exec)
	if len(units) == 0 || !polkit.IsAsked() {
		return nil
	}

	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	account := sudoersName()
	for _, unit := range units {
		finding := monitor.Finding{Level: triage.Warning}
		switch err := polkit.CheckStart(ctx, unit); {
		case err == nil:
			finding.Level = triage.OK
			finding.Text = fmt.Sprintf("exec: %s may start %s", account, unit)
		case !errors.Is(err, polkit.ErrDenied):
			finding.Text = fmt.Sprintf("exec: cannot determine whether %s may start %s: %s", account, unit, err)
			finding.Next = fault.Text("check that the unit exists, and that D-Bus and polkit are running")
		case o.AcceptsHandover:
			finding.Text = fmt.Sprintf("exec would be denied: %s may not start %s, so a handover to this host would "+
				"start no ZEO server", account, unit)
			finding.Next = fault.Text(execRemedy(account, o.Exec))
		default: // only promote runs the command, and a site may always promote as root
			finding.Level = triage.OK
			finding.Text = fmt.Sprintf("exec needs root: %s may not start %s, so run promote as root", account, unit)
		}
		found = append(found, finding)
	}
	return found
}

// execRemedy returns the two ways to allow a systemctl command. It suggests no .pkla file for polkit 0.105, because
// such a file cannot name a unit: it would let the account run any program as root.
func execRemedy(account, command string) string {
	arguments := strings.Join(strings.Fields(command)[1:], " ")
	return "install polkitd and the rule zodbrepl.rules, with this user and unit: see docs/failover.md\n" +
		"polkit 0.105 (Ubuntu 22.04) ignores that rule: there, add this line with visudo: " +
		account + " ALL=(root) NOPASSWD: /usr/bin/systemctl " + arguments + "\n" +
		"with that line, set exec: sudo -n systemctl " + arguments + ", and do not use strict.conf, which blocks sudo"
}

// sudoersName returns the name of this user, or its uid as sudoers spells it.
func sudoersName() string {
	if account, err := user.LookupId(fmt.Sprint(os.Geteuid())); err == nil {
		return account.Username
	}
	return fmt.Sprintf("#%d", os.Geteuid())
}
