// Package polkit determines whether this user may start a systemd unit, without starting it.
//
// polkit refuses an unprivileged question that names a unit, and a rule for one unit denies a question that names
// none. So the package sends systemd requests that change nothing, and systemd asks polkit with the unit's name.
package polkit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// ErrDenied means that systemd would refuse the request, or ask for a password.
var ErrDenied = errors.New("denied by polkit")

var (
	plainWords = regexp.MustCompile(`^[\w@:./ -]+$`)
	unitType   = regexp.MustCompile(`\.(service|socket|target|mount|automount|swap|path|timer|slice|scope|device)$`)
	denial     = regexp.MustCompile(`(?i)interactive authentication|^Call failed: (access|permission) denied`)
)

// neutralOptions are the options of systemctl that do not change whom it asks, or for what.
var neutralOptions = []string{"-q", "--quiet", "--no-block", "--no-ask-password", "--system"}

// UnitsStartedBy returns the units of a shell command of the form "systemctl start UNIT...". It returns none for any
// other command, because only running that command would show what it needs.
func UnitsStartedBy(command string) (units []string) {
	if !plainWords.MatchString(strings.TrimSpace(command)) {
		return nil
	}
	words := slices.DeleteFunc(strings.Fields(command), func(word string) bool {
		return slices.Contains(neutralOptions, word)
	})
	if len(words) < 3 || path.Base(words[0]) != "systemctl" || words[1] != "start" {
		return nil
	}

	for _, unit := range words[2:] {
		if strings.HasPrefix(unit, "-") {
			return nil
		}
		if !unitType.MatchString(unit) {
			unit += ".service"
		}
		units = append(units, unit)
	}
	return units
}

// IsAsked reports whether polkit decides about the systemctl commands of this process: systemd runs the host, and the
// user is not root.
func IsAsked() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil && os.Geteuid() != 0
}

// CheckStart returns nil if this user may start the unit, and ErrDenied if not. After any other error, the answer is
// unknown.
func CheckStart(ctx context.Context, unit string) error {
	err := reference(ctx, nil, unit)
	if !errors.Is(err, ErrDenied) {
		return err
	}

	// A rule may allow only the verb "start". systemd authorizes this request as a start, and then rejects it:
	// systemctl(1) allows the job mode "triggering" only for a stop.
	err = callSystemd(ctx, nil, "StartUnit", "ss", unit, "triggering")
	if err != nil && strings.Contains(err.Error(), "only valid for stop") {
		return nil
	}
	return err
}

// MayManage reports whether another user is known to have the right to start and stop a unit. Only root can ask.
func MayManage(ctx context.Context, user *syscall.Credential, unit string) bool {
	return reference(ctx, user, unit) == nil
}

// reference needs the same polkit action as a start or a stop. It only keeps the unit loaded until busctl exits.
func reference(ctx context.Context, user *syscall.Credential, unit string) error {
	return callSystemd(ctx, user, "RefUnit", "s", unit)
}

// callSystemd calls a method of systemd's manager, as another user unless that is nil. It uses busctl, which is a part
// of systemd, because systemctl may be a substitute that ignores the job mode.
func callSystemd(ctx context.Context, user *syscall.Credential, method ...string) error {
	cmd := exec.CommandContext(ctx, "busctl", "--allow-interactive-authorization=no", "call",
		"org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager")
	cmd.Args = append(cmd.Args, method...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	if user != nil {
		cmd.Env = []string{"LC_ALL=C"} // root's variables may have secrets
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user, Setsid: true}
	}
	output, err := cmd.CombinedOutput()
	message := strings.Join(strings.Fields(string(output)), " ")

	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("busctl: %w", ctx.Err())
	case denial.MatchString(message):
		return ErrDenied
	case message != "":
		return fmt.Errorf("busctl: %s", message)
	}
	return fmt.Errorf("busctl: %w", err)
}
