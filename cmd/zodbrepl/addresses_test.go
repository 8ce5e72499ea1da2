package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/restore/node"
)

// A host of the table. In its texts, @ is the directory of the test. No address is opened.
type tableHost struct{ name, role, file, environment string }

const (
	keyedFile = "{data: @/Data.fs, repository: @/own, targets: [@/t, 's3://b/p?region=x', 'file://@/plain?key=none']" +
		", from: @/f, key: @/set.key}"
	keysInURLs = "{data: @/Data.fs, repository: @/own, targets: ['file://@/t?key=@/t.key', @/plain], " +
		"from: 'file://@/f?key=@/f.key'}"
	keyedEnvironment = "DATA=@/Data.fs REPOSITORY=@/own TARGETS=@/t FROM=@/f KEY=@/env.key"
)

var tableHosts = []tableHost{
	{name: "no configuration", role: "standby"},
	{name: "a master with the setting key", file: keyedFile},
	{name: "a standby with the setting key", role: "standby", file: keyedFile},
	{name: "a promoted standby with keys in its URLs", role: "promoted", file: keysInURLs},
	{name: "a file that is not valid, with a key", file: "{unknown: 1, key: @/set.key}"},
	{name: "the environment alone", role: "standby", environment: keyedEnvironment},
	{name: "a key in the environment and in the URLs", file: keysInURLs, environment: "KEY=@/env.key"},
	{name: "a vault, which only reads a target", file: "{repository: @/t, key: @/set.key}"},
}

var tableLines = []string{
	"backup", "backup -f @/Data.fs -r @/own --target @/new", "ship", "ship --target @/new",
	"ship -r @/own --target @/t",
	"ship -r @/other --target s3://b/p", "ship --target file://@/t?key=@/url.key", "handover", "watch",
	"watch -f @/Data.fs --from @/f", "promote -f @/Data.fs", "rejoin", "status", "status -r @/t",
	"check -f @/Data.fs -r @/other --target @/t", "recover -o @/out", "recover -r @/t -o @/out", "list -r @/own",
	"verify", "drill -r file://@/t?key=@/url.key", "prune -r @/t", "repair -r @/own --from @/t",
	"repair -r @/other --from file://@/t?key=@/url.key", "wait",
}

// addressesOf returns the addresses, with their keys, that a command line works on.
func addressesOf(t *testing.T, line string) string {
	r, err := app.NewRequest(t.Context(), strings.Fields("zodbrepl "+line), io.Discard, io.Discard)
	if err == nil {
		err = cmp.Or(r.Jobs[0].Unresolved, r.Jobs[0].Invalid)
	}
	if err != nil {
		return "error: " + err.Error()
	}
	o := r.Jobs[0].Options
	c := o.Shared()
	var targets, copies []string
	var followed site.Address
	switch o := o.(type) {
	case *backupOptions:
		targets = o.targets
	case *shipOptions:
		targets = o.targets
	case *handoverOptions:
		targets = o.targets
	case *waitOptions:
		targets = o.targets
	case *statusOptions:
		targets = o.targets
		followed, _, _ = c.DB.Followed()
	case *checkOptions:
		targets = o.targets
	case *promoteOptions:
		followed, _, _ = c.DB.Followed()
	case *recoverOptions:
		copies = site.Texts(c.DB.Fallbacks(t.Context(), patience).Addresses())
	}
	var parts []string
	for _, p := range [][2]string{{"-r", c.Repository}, {"from", c.From}, {"to", strings.Join(targets, " ")},
		{"follows", followed.String()}, {"copies", strings.Join(copies, " ")}} {
		if p[1] != "" {
			parts = append(parts, p[0]+" "+p[1])
		}
	}
	return strings.Join(parts, "; ")
}

// addressTable returns a row for each host, command line and --key.
func addressTable(t *testing.T, hosts []tableHost, lines []string) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(dir)
	expand := strings.NewReplacer("@", dir).Replace
	require.NoError(t, os.Mkdir("first", 0o755))
	require.NoError(t, grow("first.fs", true, 1, 300, "", false))
	said(t, 0, "backup -f first.fs -r first")
	states := map[string]node.State{}
	for _, step := range [][2]string{{"standby", "watch --once"}, {"promoted", "promote"}} {
		said(t, 0, step[1]+" -f Data.fs --from first")
		st, _, err := node.ReadState(t.Context(), "Data.fs")
		require.NoError(t, err)
		st.Source = expand("file://@/f?key=@/state.key")
		states[step[0]] = st
	}
	var table strings.Builder
	for _, h := range hosts {
		t.Run(h.name, func(t *testing.T) {
			require.NoError(t, os.RemoveAll(node.StatePath("Data.fs")))
			if h.role != "" {
				require.NoError(t, states[h.role].Write("Data.fs"))
			}
			if h.file != "" {
				require.NoError(t, os.WriteFile("z.yaml", []byte(expand(h.file)), 0o644))
				t.Setenv("ZODBREPL_CONFIG", dir+"/z.yaml")
			}
			for variable := range strings.FieldsSeq(expand(h.environment)) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv("ZODBREPL_"+name, value)
			}
			fmt.Fprintf(&table, "# %s\n", h.name)
			for _, line := range lines {
				usual := addressesOf(t, expand(line))
				fmt.Fprintf(&table, "%s => %s\n", line, usual)
				for _, key := range []string{"@/typed.key", "none"} {
					if got := addressesOf(t, expand(line+" --key "+key)); got != usual {
						fmt.Fprintf(&table, "    --key %s => %s\n", key, got)
					}
				}
			}
		})
	}
	return strings.NewReplacer(dir, "@").Replace(table.String())
}

// An address that loses its key gets plain text, or lets a forgery be read. So examine each row that -update changes.
func TestEachCommandGetsItsAddressesAndKeys(t *testing.T) {
	path, err := filepath.Abs("testdata/addresses.txt")
	require.NoError(t, err)
	got := addressTable(t, tableHosts, tableLines)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}
