package units

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// host is a systemd that has the released unit files, and starts nothing.
type host struct {
	Systemd
	t       *testing.T
	enabled []string
	changes []string // the calls of systemctl besides show
}

func newHost(t *testing.T, enabled ...string) *host {
	h := &host{t: t, enabled: enabled}
	h.Systemd = Systemd{Root: t.TempDir(), Systemctl: h.systemctl}
	return h
}

func (h *host) write(path, text string) {
	path = filepath.Join(h.Root, path)
	require.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(h.t, os.WriteFile(path, []byte(text), 0o644))
}

func (h *host) systemctl(_ context.Context, args ...string) (string, error) {
	switch args[0] {
	case "show":
		return h.show(args[2]), nil
	case "enable":
		h.enabled = append(h.enabled, args[1:]...)
	case "disable":
		h.enabled = slices.DeleteFunc(h.enabled, func(unit string) bool { return slices.Contains(args, unit) })
	}
	h.changes = append(h.changes, strings.Join(args, " "))
	return "", nil
}

func (h *host) show(name string) string {
	template := strings.Replace(name, "@main", "@", 1)
	var dropIns []string
	for _, dir := range slices.Compact([]string{"service", template, name}) {
		found, _ := filepath.Glob(h.Root + "/etc/systemd/system/" + dir + ".d/*.conf")
		dropIns = append(dropIns, found...)
	}
	text := "DropInPaths=" + strings.Join(dropIns, " ") + "\n"
	if path := "../../../../../scripts/systemd/" + template; name != Name("main") {
		text += "FragmentPath=" + path + "\n"
	}
	if slices.Contains(h.enabled, name) {
		text += "UnitFileState=enabled\n"
	}
	return text
}

func (h *host) convert(ctx context.Context) (Earlier, error) {
	old, err := h.Survey(ctx, []string{"main"})
	if err != nil {
		return Earlier{}, err
	}
	e := old.Earlier["main"]
	_, err = h.Start(ctx, []Service{{Database: "main", User: "zope", Earlier: e}}, old.Units)
	return e, err
}

func (h *host) converted() string {
	text, _ := os.ReadFile(filepath.Join(h.dropInDir("main"), convertedDropIn))
	return string(text)
}

const override = `[Unit]
RequiresMountsFor=/mnt/zodb
[Service]
# ours
User=plone
Restart=always
Environment="A=b c" \
  D=%i
`

func TestAConversionThatDiesAnywhereKeepsTheSettingsOfTheOldUnit(t *testing.T) {
	for last, hasDied := 1, true; hasDied; last++ {
		h := newHost(t, "zodbrepl-live@main.service", "zodbrepl-verify.timer", "zodbrepl-serve.service")
		h.write("etc/systemd/system/zodbrepl-live@.service.d/override.conf", override)
		h.write("etc/systemd/system/service.d/all.conf", "[Service]\nLimitCORE=0\n")
		h.write("etc/zodbrepl/environment", "# the bucket\nAWS_REGION='eu-1'\n")
		func() {
			defer func() { hasDied = recover() != nil }()
			n := last
			_, err := h.convert(crashpoint.With(t.Context(), func(point string) {
				if n--; n == 0 {
					panic(point)
				}
			}))
			require.NoError(t, err)
		}()
		require.True(t, slices.Contains(h.enabled, "zodbrepl-live@main.service") ||
			slices.Contains(h.enabled, Name("main")), "after a reboot, one of them backs up")

		e, err := h.convert(t.Context())
		require.NoError(t, err)
		require.Equal(t, "plone", e.User)
		require.Subset(t, e.Env, []string{"A=b c", "D=main"})
		require.Equal(t, "# zodbrepl init --start has taken these settings from zodbrepl-live@main.service.\n"+
			"[Service]\nUser=zope\n[Unit]\nRequiresMountsFor=/mnt/zodb\n[Service]\nUser=plone\n"+
			"Environment=\"A=b c\"  D=%i\n", h.converted())
		require.ElementsMatch(t, []string{"zodbrepl-serve.service", Name("main")}, slices.Compact(h.enabled))
		require.Equal(t, "start "+Name("main"), h.changes[len(h.changes)-1])
	}
}

func TestTheEnvironmentFileOfATimersServiceIsRead(t *testing.T) {
	h := newHost(t, "zodbrepl-backup@main.timer")
	h.write("etc/zodbrepl/environment", "# the bucket\nAWS_REGION='eu 1'\n")
	e, err := h.convert(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"AWS_REGION=eu 1"}, e.Env)
	require.NotContains(t, h.converted(), "TRIGGER_UNIT")
	require.Empty(t, e.ForOwner("zope").dropIn)
	require.Contains(t, e.ForOwner("plone").dropIn, "User=zope")
}

func TestAUnitWithItsOwnOptionsIsNotReplaced(t *testing.T) {
	h := newHost(t, "zodbrepl-watch@main.service")
	h.write("etc/systemd/system/zodbrepl-watch@main.service.d/override.conf",
		"[Service]\nExecStart=\nExecStart=zodbrepl watch --storage %i --accept-handover\n")
	_, err := h.convert(t.Context())
	require.ErrorIs(t, err, fault.Refused)
	require.Empty(t, h.changes)
}

func TestATimerWhoseJobHasItsOwnOptionsIsNotReplaced(t *testing.T) {
	for _, c := range []struct {
		job, settings string
		want          error
	}{
		{"prune", "ExecStart=\nExecStart=zodbrepl prune --keep-yearly 10", fault.Refused},
		{"prune", "Environment=ZODBREPL_KEEP_YEARLY=10", fault.Refused},
		{"drill", "ExecStart=\nExecStart=zodbrepl drill --key /media/recovery.key", fault.Refused},
		{"verify", "ExecStart=\nExecStart=/usr/local/bin/zodbrepl verify\nUser=plone", nil},
		{"prune", "Environment=ZODBREPL_KEEP_LAST=3", nil}, // as the backups have it
	} {
		h := newHost(t, "zodbrepl-live@main.service", "zodbrepl-"+c.job+".timer")
		h.write("etc/systemd/system/zodbrepl-live@.service.d/a.conf", "[Service]\nEnvironment=ZODBREPL_KEEP_LAST=3\n")
		h.write("etc/systemd/system/zodbrepl-"+c.job+".service.d/a.conf", "[Service]\n"+c.settings+"\n")
		_, err := h.convert(t.Context())
		require.ErrorIs(t, err, c.want, c.settings)
	}
}

func TestADropInHasWhatTheTemplateLacks(t *testing.T) {
	for want, s := range map[string]Service{
		"":                                     {User: "zope", Writes: []string{"/srv/zeo", "/homes"}},
		"User=12\nGroup=34\n":                  {User: "12", Group: "34"},
		`Environment="A=/5%% \"b\"\nc"` + "\n": {User: "zope", Env: []string{"A=/5% \"b\"\nc"}},
		"ReadWritePaths=\"-/home/zope\"\n":     {User: "zope", Writes: []string{"/home/zope", "/home/zope"}},
		"PrivateTmp=no\n":                      {User: "zope", Reads: []string{"/tmp/z.yaml"}},
	} {
		_, settings, _ := strings.Cut(s.dropIn(), "[Service]\n")
		require.Equal(t, want, settings)
	}
}

func TestTheServiceMayCreateItsMissingDirectories(t *testing.T) {
	h := newHost(t)
	h.write("home/plone/var/filestorage/Data.fs.lock", "")
	h.write("usr/local/backups/.keep", "")
	written, err := h.writeDropIns(Service{Database: "main", User: "zope", Writes: []string{
		"/home/plone/var/filestorage", "/home/plone/var/blobs/main", "/usr/local/backups/main", "/srv/missing"}})
	require.NoError(t, err)

	text, err := os.ReadFile(written[0])
	require.NoError(t, err)
	_, settings, _ := strings.Cut(string(text), "[Service]\n")
	require.Equal(t, "ReadWritePaths=\"-/home/plone/var\"\nReadWritePaths=\"-/usr/local/backups\"\n", settings)
}

func TestOnlyCrontabsWithAJobOfTheServiceAreFound(t *testing.T) {
	h := newHost(t)
	h.write("etc/cron.d/a", "# * * * * * zope zodbrepl backup\n0 1 * * * zope zodbrepl ship --all\n")
	h.write("var/spool/cron/crontabs/zope", "* * * * * /usr/bin/zodbrepl backup\n")
	require.Equal(t, []string{h.Root + "/var/spool/cron/crontabs/zope"}, h.CronFiles())
}

func TestACronLineNeedsANameOnlyIfItDecidesAboutASiteThatItDoesNotSelect(t *testing.T) {
	for text, want := range map[string]bool{
		"zodbrepl backup":                                  false,
		"zodbrepl check --textfile /x.prom":                false,
		"zodbrepl backup && other --prune":                 false,
		"zodbrepl backup --prune":                          true,
		"/usr/bin/zodbrepl ship --target=/mnt/zodb":        true,
		"zodbrepl backup && zodbrepl prune":                true,
		"zodbrepl prune --storage main":                    false,
		"zodbrepl backup -f /a/Data.fs -r /b --target /c":  false,
		"ZODBREPL_CONFIG=/etc/other/z.yaml zodbrepl prune": false,
	} {
		require.Equal(t, want, CronLine{Text: text}.NeedsSiteName(), text)
	}
}

func TestACronLineHasTheUserWhoRunsIt(t *testing.T) {
	h := newHost(t)
	h.write("etc/crontab", "# a comment\n\n0 1 * * *\troot a\n@daily zope b\n")
	h.write("var/spool/cron/crontabs/shop", "0 1 * * * c\n")
	var users []string
	for _, line := range h.CronLines() {
		users = append(users, line.User)
	}
	require.Equal(t, []string{"root", "zope", "shop"}, users)
}
