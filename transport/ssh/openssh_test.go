//go:build interop

package ssh

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"

	"zodbrepl/internal/testing/testkit"
)

// agrees requires that the files in a .ssh directory give a host the settings that ssh -G prints, which connects to
// nothing. Where ssh refuses the files, the package must refuse them too.
func agrees(t *testing.T, files map[string]string, h Host) {
	t.Helper()
	home := t.TempDir()
	dir := filepath.Join(home, ".ssh")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "conf.d"), 0o700))
	about := "for " + h.String()
	for name, text := range files {
		text = strings.NewReplacer("DIR", dir, "LOCAL", userName()).Replace(text)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		about += fmt.Sprintf("\n--- %s\n%s", name, text)
	}
	args := []string{"-G", "-T", "-F", filepath.Join(dir, "config")}
	if h.User != "" {
		args = append(args, "-l", h.User)
	}
	if h.Port != "" {
		args = append(args, "-p", h.Port)
	}
	cmd := exec.Command("ssh", append(args, h.Name)...)
	cmd.Env = []string{"HOME=" + home, "KEYS=" + os.Getenv("KEYS")}
	out, refusal := cmd.Output()
	require.NotErrorIs(t, refusal, exec.ErrNotFound, "make interop installs it")
	printed := make(map[string][]string)
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		printed[key] = append(printed[key], value)
	}
	one := func(key string) string { return cmp.Or(printed[key]...) }

	c, err := loadConfig(home, filepath.Join(home, "system"), slog.New(slog.DiscardHandler))
	var got *hostConfig
	if err == nil {
		got, err = c.host(h)
	}
	if refusal != nil || one("proxycommand") != "" {
		require.Error(t, err, about)
		return
	}
	require.NoError(t, err, about)
	keyName := net.JoinHostPort(one("hostname"), one("port"))
	if alias := one("hostkeyalias"); alias != "" {
		keyName = net.JoinHostPort(alias, "22")
	}
	var jumps []string
	for _, j := range got.jumps {
		jumps = append(jumps, j.String())
	}
	want := []any{one("user"), one("hostname"), one("port"), keyName, one("proxyjump"),
		one("identitiesonly") == "yes", one("hashknownhosts") == "yes", printed["certificatefile"]}
	require.Equal(t, want, []any{got.user, got.name, got.port, got.keyName, strings.Join(jumps, ","),
		got.identitiesOnly, got.hashKnownHosts, got.certificates}, about)
	if !strings.HasPrefix(one("identityfile"), "~/.ssh/id_") {
		require.Equal(t, printed["identityfile"], got.identities, about)
	}
	if known := one("userknownhostsfile"); !strings.Contains(known, "known_hosts2") { // ssh prints it expanded
		require.Equal(t, known, strings.Join(got.knownHosts[:len(got.knownHosts)-2], " "), about)
	}
}

func TestOpenSSHReadsTheseConfigurationsAlike(t *testing.T) {
	t.Setenv("KEYS", "/srv/keys")
	included := map[string]string{"conf.d/a": "Port 1\nHost bms3\nUser a\n", "conf.d/b": "Port 2\nUser b\n",
		"conf.d/.hidden": "User hidden\n", "final": "Match final\nUser final\n"}
	for name, config := range map[string]string{
		"a list":               "Match host bms2,bms3\nPort 2\nHost *\nPort 3\n",
		"a list with a !":      "Match host bms*,!bms3\nPort 2\n",
		"only a !":             "Match host !bms3\nPort 2\n",
		"after HostName":       "Host bms2\nHostName real\nMatch host real\nPort 2\nMatch host bms2\nUser x\n",
		"before HostName":      "Match host real\nPort 2\nHost *\nHostName real\n",
		"the original host":    "HostName %h.example.org\nMatch originalhost bms2 host *.ORG\nPort 2\n",
		"a negated criterion":  "Match !host bms2\nPort 2\nMatch !all\nUser x\n",
		"the users":            "Host bms3\nUser zope\nMatch user zope localuser LOCAL\nPort 2\n",
		"a final pass":         "Match host real\nPort 2\nHost real\nUser x\nHost *\nHostName Real\nMatch final all\n",
		"canonical":            "Match canonical all\nPort 2\nHost bms2\nCanonicalizeHostname yes\n",
		"a final HostName":     "Match final\nHostName late\nPort 2\n",
		"exec of another host": "Match host other exec false\nPort 2\n",
		"signs and quotes":     "  pOrT = 2 # why\r\nUser=\"a b\"\nMatch=host=\"bms2\" # x\nIdentityFile '/k'\\ l#m\n",
		"true for yes":         "IdentitiesOnly True\nHashKnownHosts false\n",
		"tokens":               "HostKeyAlias Key\nUserKnownHostsFile /%h/%n/%p/%r/%u/%i/%l/%L/%k/%% ${KEYS}/k\n",
		"a wildcard":           "Include DIR/conf.d/*\n",
		"a relative name":      "Include conf.d/[!a] missing\n",
		"Include in a block":   "Host bms2\nInclude DIR/conf.d/a\nUser outer\n",
		"final in an Include":  "Match canonical\nPort 2\nHost other\nInclude DIR/final\n",
		"a command first":      "Host bms2\nProxyCommand nc %h %p\nHost *\nProxyJump gate\n",
		"a jump first":         "Host bms2\nProxyJump gate\nHost *\nProxyCommand nc %h %p\n",
		"no command first":     "Host bms2\nProxyCommand none\nHost *\nProxyJump gate\n",
		"no value":             "Port\n",
		"two values":           "HostKeyAlias a b\n",
		"an odd port":          "Port 0022\n",
		"a wrong flag":         "IdentitiesOnly perhaps\n",
		"a wrong token":        "HostName %p\n",
		"an open quote":        "User \"a\n",
		"no pattern":           "Match host\n",
	} {
		t.Run(name, func(t *testing.T) {
			included["config"] = config
			for _, h := range []Host{{Name: "bms2"}, {Name: "bms3"}, {"zope", "BMS2", "24"}} {
				agrees(t, included, h)
			}
		})
	}
}

func TestOpenSSHReadsRandomConfigurationsAlike(t *testing.T) {
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	some := func(separator string, one func() string) string {
		all := []string{one()}
		for len(all) < 3 && rng.IntN(2) == 0 {
			all = append(all, one())
		}
		return strings.Join(all, separator)
	}
	not := func() string { return pick("", "", "", "!") }
	host := func() string { return not() + pick("a", "b", "A", "*", "?", "*.org", "a.org", "b*", "*.ORG") }
	user := func() string { return not() + pick("zope", "Zope", "z*", "LOCAL", "*") }
	criterion := func() string {
		return not() + pick("host "+some(",", host), "Host "+some(",", host), "originalhost "+some(",", host),
			"user "+some(",", user), "localuser "+some(",", user), "canonical")
	}
	text := func(includes ...string) string {
		var b strings.Builder
		for range rng.IntN(14) {
			n := fmt.Sprint(1 + rng.IntN(4))
			line := pick("Host "+some(" ", host), "Match "+some(" ", criterion), "Match "+some(" ", criterion),
				"Match "+pick("all", "final", "final all", "final "+criterion()), "Include "+pick(includes...),
				"HostName "+pick("a", "b", "%h.org", "A.org"), "Port "+n, "User "+pick("zope", "Zope", "plone"),
				pick("IdentityFile /key", "CertificateFile /cert", "HostKeyAlias Alias",
					"UserKnownHostsFile /%h/%r/%p")+n,
				pick("ProxyJump gate"+n, "ProxyJump u@gate:"+n+",inner", "ProxyCommand none", "IdentitiesOnly yes",
					"IdentitiesOnly no", "# Port 9"))
			b.WriteString(pick("", "\t") + strings.Replace(line, " ", pick(" ", " ", "=", " = ", "\t"), 1) + "\n")
		}
		return b.String()
	}
	for range testkit.Size(100, 3000) {
		files := map[string]string{"config": text("DIR/conf.d/*", "conf.d/a", "DIR/last"),
			"conf.d/a": text("DIR/last"), "conf.d/b": text("missing"), "last": text("missing")}
		agrees(t, files, Host{pick("", "", "zope"), pick("a", "b", "A", "a.org"), pick("", "", "24")})
	}
}

func TestOpenSSHRevokesTheSameKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	keygen := func(args string) error { return exec.Command("ssh-keygen", strings.Split(args, " ")...).Run() }
	require.NoError(t, keygen("-t ed25519 -N  -f ca"))
	for serial, name := range []string{"a", "b", "c"} {
		require.NoError(t, keygen("-t ed25519 -N  -f "+name))
		require.NoError(t, keygen(fmt.Sprintf("-s ca -h -I %s -z %d %[1]s.pub", name, 100+serial)))
	}
	read := func(name string) []byte {
		content, err := os.ReadFile(name)
		require.NoError(t, err)
		return content
	}

	for _, revoked := range []string{"serial: 101", "serial: 101-9000", "serial: 95\nserial: 97\nserial: 102", "id: b",
		"key: " + string(read("a.pub")), "sha1: " + string(read("b.pub")), "sha256: " + string(read("c.pub")),
		"key: " + string(read("ca.pub")), string(read("b-cert.pub"))} {
		require.NoError(t, os.WriteFile("spec", []byte(revoked+"\n"), 0o600))
		require.NoError(t, keygen("-k -f krl -s ca.pub spec"))
		for _, name := range strings.Fields("a.pub b.pub c.pub a-cert.pub b-cert.pub c-cert.pub") {
			key, _, _, _, err := ssh.ParseAuthorizedKey(read(name))
			require.NoError(t, err)
			is, err := isRevokedIn("krl", key)
			require.NoError(t, err)
			require.Equal(t, keygen("-Q -f krl "+name) != nil, is, "%s with %s", name, revoked)
		}
	}
}
