package setup

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// alerts sets up --mail and --ping.
type alerts struct{ *host }

// mailCommand is the setting notify, up to the address.
const mailCommand = `printf '%s\n' "$ZODBREPL_RESULT_TEXT" | mail -s "$ZODBREPL_RESULT_SUMMARY" `

func (o *options) hasAlerts() bool { return o.Given["mail"] || o.Given["ping"] }

// checkAlerts refuses alerts that cannot work.
func (a alerts) checkAlerts() error {
	if err := notify.CheckURL(a.ping); a.Given["ping"] && err != nil {
		return fault.New(fault.Usage, "init: --ping").Because(err)
	}
	if !a.Given["mail"] {
		return nil
	}
	isWrong := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }
	if a.mail == "" || strings.ContainsAny(a.mail[:1], "-|/.~+") || strings.ContainsFunc(a.mail, isWrong) {
		return fault.New(fault.Usage, "init: --mail %q is not an address", a.mail).
			Remedy("give a user of this host, or an address such as ops@example.org")
	}
	if _, err := exec.LookPath("mail"); err != nil {
		return fault.New(nil, "init: this host has no program mail").
			Remedy("install one that can deliver mail, such as the package bsd-mailx or s-nail, and run init again\n" +
				"or give only --ping, whose server can send the mails")
	}
	return nil
}

// setAlerts tests --mail and --ping as the user of the service, and writes them if they work.
func (a alerts) setAlerts(ctx context.Context) error {
	if !a.hasAlerts() {
		return nil
	}
	first := a.Databases[0]
	test := worker.AlertsTask{Storage: first.Name, Data: first.Data, Ping: a.ping}
	var changes []config.Change
	if a.mail != "" {
		if err := a.refuseOwnNotify(); err != nil {
			return err
		}
		test.Notify = mailCommand + fault.Quote(a.mail)
		changes = a.changesFor("notify", test.Notify)
	}
	if a.ping != "" {
		changes = append(changes, a.changesFor("ping-run", a.ping)...)
	}
	if err := worker.TestAlerts(ctx, first.account(), test); err != nil {
		return fault.New(nil, "").Because(err).Keeping("the alerts are unchanged")
	}

	if a.ping != "" {
		if err := a.hideConfig(); err != nil {
			return err
		}
		crashpoint.At(ctx, "init: configuration hidden")
	}
	if err := a.changeSettings(changes); err != nil {
		return err
	}
	if a.mail != "" {
		a.did("mail", "a test was sent to %s; make sure that it arrives", a.mail)
	}
	if a.ping != "" {
		a.did("ping", "the URL has accepted a test; the service reports there each minute")
	}
	return nil
}

// refuseOwnNotify keeps a command that a person has written.
func (a alerts) refuseOwnNotify() error {
	for _, db := range a.Databases {
		has := app.First(db.settings, "notify")
		address, isMail := strings.CutPrefix(has, mailCommand)
		if has != "" && (!isMail || strings.Contains(address, " ")) {
			return fault.New(fault.Usage, "init: --mail would replace your own setting notify in %s", a.Config).
				Remedy("remove that setting, or add the mail to its command")
		}
	}
	return nil
}

// hideConfig takes the configuration away from other users, and lets the user of the service read it by his group.
func (a alerts) hideConfig() error {
	f, err := durable.Open(a.configTarget(), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}

	mode, group := fi.Mode().Perm()&^0o007, fi.Sys().(*syscall.Stat_t).Gid
	var readers []*syscall.Credential
	for _, db := range a.Databases {
		if c := db.owner.Credential(); c.Uid != 0 && c.Uid != app.UIDOf(fi) {
			readers = append(readers, c)
		}
	}
	isOutside := func(c *syscall.Credential) bool { return c.Gid != group && !slices.Contains(c.Groups, group) }
	if slices.ContainsFunc(readers, isOutside) {
		group, mode = readers[0].Gid, mode&^0o070
	}
	if slices.ContainsFunc(readers, isOutside) {
		return fault.New(nil, "init: the users of the databases have no group by which they could read %s", a.Config).
			Remedy("give that file a group of which they all are members, and run init again")
	}
	if len(readers) > 0 {
		mode |= 0o040
	}

	if err := setGroupAndMode(f, group, mode); err != nil {
		return fault.New(nil, "init: cannot make %s private", a.Config).Because(err).Remedy("run init as root")
	}
	return nil
}

// setGroupAndMode changes the group first, so that the service can read the file at all times.
func setGroupAndMode(f *os.File, group uint32, mode fs.FileMode) error {
	if err := f.Chown(-1, int(group)); err != nil {
		return err
	}
	if err := f.Chmod(mode); err != nil {
		return err
	}
	return f.Sync()
}
