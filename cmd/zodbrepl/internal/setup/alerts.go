package setup

import (
	"context"
	"os/exec"
	"strings"
	"unicode"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/crashpoint"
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
		if err := makeFilePrivate(a.configTarget(), a.owners()); err != nil {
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
