package ssh

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// configOf makes a home directory with that ~/.ssh/config.
func configOf(t *testing.T, config string) (home string, c *config, err error) {
	t.Helper()
	home = t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(home, ".ssh"), 0o700))
	if config != "" {
		config = strings.ReplaceAll(config, "HOME", home)
		require.NoError(t, os.WriteFile(filepath.Join(home, ".ssh", "config"), []byte(config), 0o600))
	}
	c, err = loadConfig(home, filepath.Join(home, "system"), slog.New(slog.DiscardHandler))
	return home, c, err
}

func TestTheSettingsOfAHostAreUsed(t *testing.T) {
	t.Setenv("SSH_AUTH_SOCK", "/run/agent")
	home, c, err := configOf(t, `
Host bms2
	HostName bms2.example.org
	Port 2222
	User zope
	IdentityFile ~/.ssh/zodb
	IdentityFile "%d/keys/with blank"
	CertificateFile ~/.ssh/special-cert.pub
	IdentitiesOnly yes
	UserKnownHostsFile ~/known /etc/%h/%p
	GlobalKnownHostsFile none
	IdentityAgent none
	ProxyJump gate@outer:23,inner
	HashKnownHosts no
Host named
	HostName %h.example.org
	HostKeyAlias bms2-key
	IdentityAgent /run/other
Host *.far
	ProxyJump none
Host *
	User everybody
	Port 99
	IdentityFile ~/.ssh/common
`)
	require.NoError(t, err)
	h, err := c.host(Host{Name: "bms2"})
	require.NoError(t, err)
	require.Equal(t, &hostConfig{user: "zope", name: "bms2.example.org", port: "2222",
		keyName:      "bms2.example.org:2222",
		knownHosts:   []string{home + "/known", "/etc/bms2.example.org/2222"},
		identities:   []string{home + "/.ssh/zodb", home + "/keys/with blank", home + "/.ssh/common"},
		certificates: []string{home + "/.ssh/special-cert.pub"}, identitiesOnly: true,
		jumps: []Host{{"gate", "outer", "23"}, {Name: "inner"}}}, h)

	h, err = c.host(Host{"me", "BMS2.elsewhere", "24"})
	require.NoError(t, err)
	require.Equal(t, "me", h.user, "the URL overrides the file")
	require.Equal(t, "24", h.port)
	require.Equal(t, "bms2.elsewhere:24", h.keyName)
	require.Equal(t, "/run/agent", h.agent)
	require.Equal(t, []string{home + "/.ssh/known_hosts", home + "/.ssh/known_hosts2", "/etc/ssh/ssh_known_hosts",
		"/etc/ssh/ssh_known_hosts2"}, h.knownHosts)

	h, err = c.host(Host{Name: "named"})
	require.NoError(t, err)
	require.Equal(t, "named.example.org", h.name)
	require.Equal(t, "bms2-key:22", h.keyName)
	require.Equal(t, "/run/other", h.agent)
	h, err = c.host(Host{Name: "x.far"})
	require.NoError(t, err)
	require.Empty(t, h.jumps)
}

func TestWithoutAConfigurationTheUsualKeysAreTried(t *testing.T) {
	home, c, err := configOf(t, "")
	require.NoError(t, err)
	h, err := c.host(Host{Name: "bms2"})
	require.NoError(t, err)
	require.Equal(t, userName(), h.user)
	require.Equal(t, "22", h.port)
	require.Contains(t, h.identities, home+"/.ssh/id_ed25519")
}

func TestAnUnsupportedSettingIsAnError(t *testing.T) {
	for _, c := range []struct{ name, config, says string }{
		{"Match that runs something", "Match exec true\n\tUser x\n", "Match"},
		{"Match by network", "Match host bms2 !localnetwork 192.0.2.0/24\n\tPort 2\n", "config:2: Port"},
		{"a key below such a Match", "IdentityFile /a\nMatch exec true\n\tIdentityFile /b\n", "Match exec"},
		{"a port that cannot be", "Port 70000\n", "config:1: Port"},
		{"a ProxyCommand", "Host bms2\n\tProxyCommand nc %h %p\n", "ProxyCommand"},
		{"a sign that stands for nothing", "Host bms2\n\tIdentityFile ~/%C\n", "%C"},
		{"a jump to nowhere", "Host bms2\n\tProxyJump a,,b\n", "ProxyJump"},
		{"Include in a circle", "Include HOME/.ssh/config\n", "files deep"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, config, err := configOf(t, c.config)
			if err == nil {
				_, err = config.host(Host{Name: "bms2"})
			}
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
			require.NotEmpty(t, fault.Kept(err))
		})
	}
	t.Run("unless it is for another host, or changes nothing", func(t *testing.T) {
		_, c, err := configOf(t, "Host other\n\tProxyCommand nc %h %p\n\tProxyJump ,\nMatch all\n\tPort 2\n"+
			"Match host bms2\n\tUser x\nMatch exec true host other\n\tHostName other\n"+
			"Match exec true\n\tPort 3\n\tForwardAgent yes\n")
		require.NoError(t, err)
		h, err := c.host(Host{Name: "bms2"})
		require.NoError(t, err)
		require.Equal(t, []string{"x", "2"}, []string{h.user, h.port})
	})
}

func TestIncludedFilesCountWhereTheyStand(t *testing.T) {
	home, _, err := configOf(t, "")
	require.NoError(t, err)
	write := func(name, content string) {
		path := filepath.Join(home, ".ssh", name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	write("config.d/a", "Host bms2\n\tUser first\n")
	write("config.d/b", "Host bms2\n\tUser second\n\tPort 2\n")
	write("more", "Host *\n\tPort 3\n\tHostName included\n")
	write("config", "include=config.d/*\nHost bms2\n\tUser third\n\tInclude ~/.ssh/more # here\n\tInclude missing\n")
	c, err := loadConfig(home, filepath.Join(home, "system"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	h, err := c.host(Host{Name: "bms2"})
	require.NoError(t, err)
	require.Equal(t, []string{"first", "2", "included"}, []string{h.user, h.port, h.name})
	h, err = c.host(Host{Name: "bms3"})
	require.NoError(t, err)
	require.Equal(t, []string{"22", "bms3"}, []string{h.port, h.name})
}

// systemSays returns the settings of bms2 for a configuration of the system that includes a file, and the log.
func systemSays(t *testing.T, own, included string) (*hostConfig, string) {
	t.Helper()
	h, said, err := withSystem(t, own, included)
	require.NoError(t, err)
	return h, said
}

func withSystem(t *testing.T, own, included string) (*hostConfig, string, error) {
	t.Helper()
	home, _, err := configOf(t, own)
	require.NoError(t, err)
	dir := t.TempDir()
	for name, content := range map[string]string{"ssh_config": "Include *.conf\nHost bms2\n\tPort 2222\n",
		"50-site.conf": included} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	var said bytes.Buffer
	c, err := loadConfig(home, filepath.Join(dir, "ssh_config"), slog.New(slog.NewTextHandler(&said, nil)))
	require.NoError(t, err)
	h, err := c.host(Host{Name: "bms2"})
	return h, said.String(), err
}

func TestATrustSettingOfTheSystemIsNeverSkipped(t *testing.T) {
	for system, override := range map[string]string{
		"Match exec true\n\tRevokedHostKeys /etc/revoked\n":    "RevokedHostKeys /etc/revoked",
		"Match exec true\n\tGlobalKnownHostsFile /etc/known\n": "GlobalKnownHostsFile /etc/known",
		"Match exec true\n\tKnownHostsCommand /bin/keys %H\n":  "KnownHostsCommand none",
		"User a b\nRevokedHostKeys /etc/revoked\n":             "User a",
	} {
		_, _, err := withSystem(t, "", system)
		require.ErrorContains(t, err, "50-site.conf", system)
		require.NotEmpty(t, fault.Next(err))

		_, said := systemSays(t, "Host bms2\n\t"+override+"\n", system)
		require.Empty(t, said)
	}
}

// Fedora and RHEL ship "Match final all" in a file that the system's configuration includes.
func TestAMatchOfTheSystemThatChangesNothingIsQuiet(t *testing.T) {
	h, said := systemSays(t, "", "Match final all\n\tUser late\n\tInclude no.such\n\tVerifyHostKeyDNS yes\n"+
		"  match = host bms2 exec \"true\" # here\n\tForwardX11 yes\n"+
		"Match host bms2\n\tHostName bms2.example.org\nMatch all\n\tUser zope\n")
	require.Equal(t, []string{"zope", "bms2.example.org", "2222"}, []string{h.user, h.name, h.port})
	require.Contains(t, said, "VerifyHostKeyDNS")
	require.NotContains(t, said, "level=WARN")
}

func TestASettingThatIsNotAppliedIsAWarningUntilItIsOverridden(t *testing.T) {
	for _, c := range []struct{ system, says, override string }{
		{"Match exec true\n\tProxyCommand proxy %h\nMatch final\n", "Match exec true", "ProxyCommand none"},
		{"Match exec true\n\tUser other\n", "50-site.conf:2", "User zope"},
		{"BindInterface eth1\n", "BindInterface", "BindInterface none"},
		{"CanonicalizeHostname yes\nCanonicalDomains example.org\n", "CanonicalDomains", "CanonicalizeHostname no"},
	} {
		h, said := systemSays(t, "", c.system)
		require.Equal(t, "2222", h.port)
		require.Equal(t, 1, strings.Count(said, "level=WARN"), said)
		require.Contains(t, said, c.says)
		_, said = systemSays(t, "Host bms2\n\t"+c.override+"\n", c.system)
		require.Empty(t, said)
	}
}

func TestMatchHostTakesAListAndSeesHostName(t *testing.T) {
	for _, config := range []string{
		"Match host bms2,bms3\n\tPort 2\nHost bms2\n\tPort 3\n",
		"Host bms2\n\tHostName real\nMatch host bms2\n\tPort 3\nMatch host real\n\tPort 2\n",
		"User zope\nMatch !user zope\n\tPort 3\nMatch user zope originalhost = bms?\n\tPort 2\n",
	} {
		h, _ := systemSays(t, config, "")
		require.Equal(t, "2", h.port, config)
	}
}

func TestEnvironmentVariablesInNamesOfFilesAreExpanded(t *testing.T) {
	t.Setenv("KEYS", "/srv/100%keys")
	t.Setenv("SSH_AUTH_SOCK", "/run/%agent")
	home, c, err := configOf(t, `
Host bms2
	IdentityFile ${KEYS}/%r
	IdentityFile ~/$KEYS
	CertificateFile "${KEYS}/a${KEYS}-cert.pub"
	UserKnownHostsFile ${KEYS}/known ~/known
	GlobalKnownHostsFile /etc/${KEYS}
	IdentityAgent ${KEYS}/agent
	User zope
Host legacy
	IdentityAgent $SSH_AUTH_SOCK
`)
	require.NoError(t, err)
	h, err := c.host(Host{Name: "bms2"})
	require.NoError(t, err)
	require.Equal(t, []string{"/srv/100%keys/zope", home + "/$KEYS"}, h.identities)
	require.Equal(t, []string{"/srv/100%keys/a/srv/100%keys-cert.pub"}, h.certificates)
	require.Equal(t, []string{"/srv/100%keys/known", home + "/known", "/etc/${KEYS}"}, h.knownHosts,
		"ssh expands none in GlobalKnownHostsFile")
	require.Equal(t, "/srv/100%keys/agent", h.agent)
	for _, name := range []string{"legacy", "other"} {
		h, err = c.host(Host{Name: name})
		require.NoError(t, err)
		require.Equal(t, "/run/%agent", h.agent)
	}
	for _, key := range []string{"IdentityFile", "CertificateFile", "UserKnownHostsFile", "IdentityAgent"} {
		for _, value := range []string{"${NOT_SET}/x", "/x/${KEYS"} {
			_, c, err := configOf(t, key+" "+value+"\n")
			require.NoError(t, err)
			_, err = c.host(Host{Name: "bms2"})
			require.ErrorContains(t, err, key)
			require.ErrorContains(t, err, "environment variable")
			require.NotEmpty(t, fault.Next(err))
		}
	}
}

func TestAnAliasIsMatchedAsSSHMatchesIt(t *testing.T) {
	_, c, err := configOf(t, "Host BMS2\n\tHostName Bms2.Example.org\nHost web? !webX\n\tHostName web\n"+
		"Host a\t\"b\"\n\tHostName tab\nHost *.far*.org\n\tHostName far\nHost *\n\tHostName other\n")
	require.NoError(t, err)
	for alias, name := range map[string]string{"BMS2": "bms2.example.org", "bms2": "other", "web1": "web",
		"web": "other", "webX": "other", "web12": "other", "a": "tab", "b": "tab", "x.faraway.org": "far",
		"x.far.com": "other"} {
		h, err := c.host(Host{Name: alias})
		require.NoError(t, err)
		require.Equal(t, name, h.name, alias)
	}
}

func TestWordsAreSplitAtBlanks(t *testing.T) {
	got, err := words(` a "b c"	d ""`)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b c", "d", ""}, got)
	got, err = words(" ")
	require.NoError(t, err)
	require.Empty(t, got)
}
