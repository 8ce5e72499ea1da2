package main

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// outcome runs a command line, and returns its exit code and its output.
func outcome(args ...string) (int, string) {
	var out bytes.Buffer
	return run(append([]string{"zodbrepl"}, args...), &out, &out), out.String()
}

func rewrite(t *testing.T, path, old, new string) {
	restoretest.Change(t, path, func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(new), 1) })
}

func TestNoCommandTakesWhatPrecedesAnUnreadableEntryForTheNewest(t *testing.T) {
	cut := func(t *testing.T, entry string) {
		restoretest.Change(t, entry, func(b []byte) []byte { return b[:len(b)/2] })
	}
	later := func(t *testing.T, entry string) { rewrite(t, entry, `"format": 1`, `"format": 3`) }
	unlist := func(t *testing.T, p *restoretest.Pair) { // as on a target before the end of a shipment
		dats, err := filepath.Glob(p.Shipped.Path("*.dat"))
		require.NoError(t, err)
		restoretest.Change(t, dats[0], func(b []byte) []byte { return b[:bytes.LastIndexByte(b[:len(b)-1], '\n')+1] })
	}
	for name, arrange := range map[string]func(*testing.T, *restoretest.Pair){
		"it is cut short, and a journal follows": func(t *testing.T, p *restoretest.Pair) {
			p.Step(2)
			p.Journal().Commit(3)
			cut(t, p.EntryFileOf(p.Newest()))
		},
		"it has a later format, and a journal follows": func(t *testing.T, p *restoretest.Pair) {
			p.Step(2)
			p.Journal().Commit(3)
			later(t, p.EntryFileOf(p.Newest()))
		},
		"it has a later format, and the .dat has a line": func(t *testing.T, p *restoretest.Pair) {
			p.Step(2)
			later(t, p.EntryFileOf(p.Newest()))
		},
		"it is cut short, and the journal before it is still there": func(t *testing.T, p *restoretest.Pair) {
			p.Journal().Commit(1)
			p.Step(2)
			cut(t, p.EntryFileOf(p.Newest()))
			unlist(t, p)
		},
		"two are cut short, and the .dat lists the first": func(t *testing.T, p *restoretest.Pair) {
			p.Step(2)
			first := p.EntryFileOf(p.Newest())
			p.Step(2)
			cut(t, first)
			cut(t, p.EntryFileOf(p.Newest()))
			unlist(t, p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			good, repo, out := p.Newest(), p.Shipped.String(), filepath.Join(t.TempDir(), "Data.fs")
			arrange(t, p)
			for _, args := range [][]string{
				{"recover", "-r", repo, "-o", out, "--no-blobs"},
				{"recover", "-r", repo, "--dry-run"},
				{"repozo", "-R", "-r", repo, "-o", out},
				{"repozo", "-R", "-r", repo, "-o", out, "-D", "2999-01-01"},
				{"drill", "-r", repo, "--scratch", t.TempDir()},
				{"verify", "-r", repo},
				{"diff", p.Data, repo},
				{"watch", "--once", "--no-blobs", "--from", repo, "-f", p.Data},
			} {
				code, said := outcome(args...)
				if slices.Contains(args, "-D") && name == "it is cut short, and a journal follows" {
					require.NoError(t, os.Remove(out), "a date selects whole increments, and the .dat has all")
					continue
				}
				require.NotZero(t, code, "%v: %s", args, said)
				require.Contains(t, said, history.Dir+"/00001-", args)
				require.NoFileExists(t, out)
			}
			_, said := outcome("list", "-r", repo)
			require.Regexp(t, "problem: .*"+history.Dir, said)
			_, said = outcome("promote", "--from", repo, "-f", p.Data)
			require.Contains(t, said, history.Dir+"/00001-")

			success(t, "recover", "-r", repo, "-o", out, "--no-blobs", "--at", good.LastTID.String())
			require.Equal(t, p.At[good.Boundary], restoretest.Read(t, out))
			_, said = outcome("recover", "-r", repo, "--dry-run", "--json", "--at", good.LastTID.String())
			require.Contains(t, said, `"is_newest": false`)
		})
	}
}

func TestAFileOfALaterFormatAsksForAnUpgradeAndStays(t *testing.T) {
	for name, c := range map[string]struct {
		arrange  func(*testing.T, *restoretest.Pair) (file string)
		commands []string
	}{
		"a state": {func(t *testing.T, p *restoretest.Pair) string {
			rewrite(t, node.StatePath(p.Data), `"format": 1`, `"format": 2, "term": 7`)
			return node.StatePath(p.Data)
		}, []string{"watch", "promote", "status", "rejoin"}},
		"an entry in a state": {func(t *testing.T, p *restoretest.Pair) string {
			rewrite(t, node.StatePath(p.Data), `      "format": 1`, `      "format": 3`)
			return node.StatePath(p.Data)
		}, []string{"watch", "status"}},
		"an entry": {func(t *testing.T, p *restoretest.Pair) string {
			p.Step(1)
			rewrite(t, p.EntryFileOf(p.Newest()), `"format": 1`, `"format": 3`)
			rewrite(t, p.Repo.Path(p.Newest().Entry.Path()), `"format": 1`, `"format": 3`)
			return p.EntryFileOf(p.Newest())
		}, []string{"watch", "status", "recover", "drill", "verify", "diff", "backup", "check"}},
		"a journal": {func(t *testing.T, p *restoretest.Pair) string {
			j := p.Journal()
			j.Commit(2)
			restoretest.Change(t, p.Shipped.Path(j.Name), func(b []byte) []byte {
				copy(b, "zrjrnl2")
				sum := sha256.Sum256(b[:512])
				copy(b[512:], sum[:])
				return b
			})
			require.NoError(t, p.Repo.Extend(t.Context(), j.Name, 0, restoretest.Read(t, p.Shipped.Path(j.Name))))
			return p.Repo.Path(j.Name)
		}, []string{"watch", "recover", "drill", "verify", "backup", "promote"}},
		"the status of a standby": {func(t *testing.T, p *restoretest.Pair) string {
			file := p.Shipped.Path("standby/" + p.State().Node)
			rewrite(t, file, `{`, `{"format": 2,`)
			return file
		}, []string{"check"}},
		"diverged bytes": {func(t *testing.T, p *restoretest.Pair) string {
			require.NoError(t, os.WriteFile(p.Data+".diverged-0", []byte("zodbrepl diverged 2\n{}\n"), 0o644))
			return p.Data + ".diverged-0"
		}, []string{"inspect"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			file, from, own := c.arrange(t, p), p.Shipped.String(), p.Repo.String()
			before := restoretest.Read(t, file)
			options := map[string][]string{
				"watch":   {"--once", "--no-blobs", "--from", from, "-f", p.Data},
				"promote": {"--from", from, "-f", p.Data},
				"status":  {"--from", from, "-f", p.Data},
				"rejoin":  {"--from", from, "-f", p.Data},
				"recover": {"-r", from, "-o", filepath.Join(t.TempDir(), "Data.fs")},
				"drill":   {"-r", from, "--scratch", t.TempDir()},
				"verify":  {"-r", from},
				"diff":    {p.Data, from},
				"backup":  {"-f", p.G.Path(), "-r", own},
				"check":   {"-f", p.G.Path(), "-r", own, "--target", from},
				"inspect": {file},
			}
			for _, command := range c.commands {
				t.Run(command, func(t *testing.T) {
					_, said := outcome(append([]string{command}, options[command]...)...)
					require.Contains(t, said, "written by a newer zodbrepl")
					if !strings.Contains(said, " promoted: ") { // the source keeps no standby from that
						require.Contains(t, said, "upgrade zodbrepl")
					}
					require.NotRegexp(t, `damaged|away|remove the file|copy the file|another copy`, said)
					require.Equal(t, before, restoretest.Read(t, file))
				})
			}
		})
	}
}

// A key may be new without a new format, or be of an earlier release, or be damaged.
func TestAStateWithAnUnknownKeySuggestsAnUpgradeFirst(t *testing.T) {
	p := restoretest.Following(t)
	rewrite(t, node.StatePath(p.Data), `"format": 1`, `"format": 1, "term": 7`)
	require.Regexp(t, `next: if a later version .* upgrade zodbrepl.*\n.*otherwise.* move the state file away`,
		failure(t, "status", "-f", p.Data))
}
