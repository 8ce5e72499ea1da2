package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

const (
	saysLater   = "written by a newer zodbrepl"
	saysUpgrade = "upgrade zodbrepl"
	saysDamage  = `damage[^d]|is damaged|damaged files|broken|bad-increment|zodbrepl repair|away|remove th|` +
		`copy the file|another copy`
	// accepts is the member of the status of a standby that accepts a handover.
	accepts = `"acceptance": "2e0c1f0e-7a54-4a0b-9d55-0b6f6f1a9c11",`
)

// laterSite is a pair in which a later release has written.
type laterSite struct {
	*restoretest.Pair
	earlier string // a copy of the master's repository from before that
	apart   string // another one, which has continued
}

func newLaterSite(t *testing.T, arrange func(*testing.T, *restoretest.Pair)) laterSite {
	p := restoretest.Following(t)
	s := laterSite{p, filepath.Join(p.Dir, "earlier"), filepath.Join(p.Dir, "apart")}
	restoretest.CopyDir(t, p.Repo.String(), s.apart)
	restoretest.CopyDir(t, p.Repo.String(), s.earlier)
	restoretest.Mkdir(t, p.Dir, "empty")
	arrange(t, p)
	p.Grow(1)
	require.NoError(t, os.RemoveAll(p.Repo.Path("hints"))) // they have the hashes from before arrange
	p.Backup(func(o *incremental.BackupOptions) { o.Repository = backend.Dir(s.apart) })
	p.Grow(1)
	require.NoError(t, p.G.Close())
	return s
}

// line returns the words of a command line, with the paths of the site in place of their names.
func (s laterSite) line(line string) []string {
	return strings.Fields(strings.NewReplacer("MASTER", s.G.Path(), "STANDBY", s.Data, "OWN", s.Repo.String(),
		"TARGET", s.Shipped.String(), "EARLIER", s.earlier, "APART", s.apart,
		"DIR", s.Dir, "TID", s.G.LastTID().String()).Replace(line))
}

// files returns all files but hints, those in which a watch reports its condition, and the temporary files that a
// shipment uploads while it reads the journals of its target.
func (s laterSite) files(t *testing.T, command string) map[string]string {
	tree := restoretest.Tree(t, s.Dir)
	maps.DeleteFunc(tree, func(name, _ string) bool {
		return strings.Contains(name, "/hints/") || strings.HasSuffix(name, "-reported") ||
			command == "ship" && strings.HasSuffix(name, ".tmp") ||
			command == "watch" && strings.HasPrefix(name, "shipped/standby/")
	})
	if st, _, err := node.ReadState(t.Context(), s.Data); err == nil && command == "watch" {
		tree["standby/Data.fs.zodbrepl"] = st.Applied.Entry.String()
	}
	return tree
}

// changed returns the names of the files that differ.
func changed(before, after map[string]string) (names []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for name := range all {
		if before[name] != after[name] {
			names = append(names, name)
		}
	}
	return names
}

// stopAtLater is the output of a command that may run for ever. It ends the command when that has refused a file.
type stopAtLater struct {
	output
	stop context.CancelFunc
}

func (o *stopAtLater) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(saysLater)) || bytes.Contains(p, []byte("address=")) {
		defer o.stop()
	}
	return o.output.Write(p)
}

func (s laterSite) run(t *testing.T, line string) (code int, said string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	out := &stopAtLater{stop: func() {}}
	if strings.Contains(line, "--live") || strings.HasPrefix(line, "serve") {
		out.stop = cancel
	}
	code = reviewed(ctx, append([]string{"zodbrepl"}, s.line(line)...), out, out)
	return code, strings.ReplaceAll(out.String(), s.Dir, "")
}

// laterEntry gives the entry that is so many before the head a later format. The entries after it have its new hash.
func laterEntry(t *testing.T, back int, repos ...backend.Dir) {
	for _, repo := range repos {
		files, err := filepath.Glob(repo.Path(history.Dir + "/*-??????????"))
		require.NoError(t, err)
		old, new := `"format": 1`, `"format": 3, "term": 7`
		for _, file := range files[len(files)-1-back:] {
			before := history.HashOf(restoretest.Read(t, file))
			rewrite(t, file, old, new)
			old, new = before.String(), history.HashOf(restoretest.Read(t, file)).String()
		}
	}
}

func laterHead(t *testing.T, p *restoretest.Pair) {
	p.Step(1)
	laterEntry(t, 0, p.Repo, p.Shipped)
}

func laterMiddle(t *testing.T, p *restoretest.Pair) {
	for range 4 {
		p.Step(1)
	}
	laterEntry(t, 3, p.Repo, p.Shipped)
}

// laterEpoch lets a third host begin an epoch.
func laterEpoch(t *testing.T, p *restoretest.Pair) {
	third := filepath.Join(restoretest.Mkdir(t, p.Dir, "third"), "Data.fs")
	success(t, "watch", "--once", "--no-blobs", "--from", p.Shipped.String(), "-f", third)
	success(t, "promote", "-f", third)
	for _, name := range []history.Name{p.Newest().Entry.Next(), {Epoch: 2}} {
		require.NoError(t, p.Repo.Create(t.Context(), name.Path(), restoretest.Read(t, p.Shipped.Path(name.Path()))))
	}
	laterEntry(t, 0, p.Repo, p.Shipped)
}

func laterJournal(t *testing.T, p *restoretest.Pair) {
	j := p.Journal()
	j.Commit(2)
	restoretest.Change(t, p.Shipped.Path(j.Name), func(b []byte) []byte {
		copy(b, "zrjrnl2")
		sum := sha256.Sum256(b[:512])
		copy(b[512:], sum[:])
		return b
	})
	require.NoError(t, p.Repo.Extend(t.Context(), j.Name, 0, restoretest.Read(t, p.Shipped.Path(j.Name))))
}

func laterState(t *testing.T, p *restoretest.Pair) {
	p.Step(1)
	rewrite(t, node.StatePath(p.Data), `"format": 1`, `"format": 2, "term": 7`)
	require.NoError(t, os.WriteFile(node.StatePath(p.G.Path()), restoretest.Read(t, node.StatePath(p.Data)), 0o644))
}

var (
	// ofNode are command lines that act on a node and on a repository.
	ofNode = []string{
		"backup -f MASTER -r OWN",
		"backup -f MASTER -r OWN --full",
		"backup -f MASTER -r OWN --live",
		"backup -f MASTER -r OWN --replaced",
		"backup -f MASTER -r OWN --adopt",
		"repozo -B -z -f MASTER -r OWN",
		"repozo -B -F -k -z -f MASTER -r OWN",
		"watch --once --no-blobs --from TARGET -f STANDBY",
		"promote --from TARGET -f STANDBY",
		"promote --from TARGET -f STANDBY --no-drain",
		"handover -f MASTER -r OWN --to TARGET --wait 1m",
		"rejoin --from TARGET -f STANDBY",
		"rejoin --from TARGET -f MASTER",
		"recover -r TARGET -o STANDBY --no-blobs --discard",
		"verify -r TARGET -f STANDBY",
		"repair -r TARGET -f STANDBY",
		"status --from TARGET -f STANDBY",
		"status -f MASTER -r OWN --target TARGET",
		"check --from TARGET -f STANDBY",
		"check -f MASTER -r OWN --target TARGET",
	}
	// ofRepository are those that read no state.
	ofRepository = []string{
		"ship -r OWN --target EARLIER",
		"ship -r OWN --target EARLIER --anew",
		"ship -r APART --target TARGET",
		"ship -r APART --target TARGET --anew",
		"recover -r TARGET -o DIR/empty/Data.fs --no-blobs",
		"repozo -R -r TARGET -o DIR/empty/Data.fs",
		"repozo -V -r TARGET",
		"verify -r TARGET",
		"verify -r TARGET --quick",
		"drill -r TARGET --scratch DIR/empty",
		"repair -r TARGET --from OWN",
		"repair -r TARGET --from EARLIER",
		"prune -r TARGET --keep-last 1 --orphans",
		"list -r TARGET",
		"log -r TARGET",
		"diff STANDBY TARGET",
		"wait --from TARGET --tid TID --timeout 1m",
		"serve --zeo 127.0.0.1:0 -r TARGET --at TID --scratch DIR/empty",
	}
)

// These read only the end of the log, and the format of its entries never falls.
var ofTheEnd = regexp.MustCompile(`^(status|check|rejoin) .*-f MASTER|^wait`)

func TestEveryCommandRefusesALaterFormatAndChangesNothing(t *testing.T) {
	all := slices.Concat(ofNode, ofRepository)
	for _, c := range []struct {
		name    string
		arrange func(*testing.T, *restoretest.Pair)
		lines   []string
	}{
		{"the last entry", laterHead, all},
		{"an entry in the middle", laterMiddle, slices.DeleteFunc(slices.Clone(all), ofTheEnd.MatchString)},
		{"the first entry of an epoch", laterEpoch, all},
		{"a journal", laterJournal, all},
		{"a state", laterState, ofNode},
	} {
		t.Run(c.name, func(t *testing.T) {
			arrange := func(t *testing.T, p *restoretest.Pair) {
				rewrite(t, p.Shipped.Path("standby/"+p.State().Node), `{`, `{`+accepts)
				c.arrange(t, p)
			}
			s := newLaterSite(t, arrange)
			for _, line := range c.lines {
				command := strings.Fields(line)[0]
				before := s.files(t, command)
				code, said := s.run(t, line)
				assert.Contains(t, said, saysLater, line)
				assert.Contains(t, said, saysUpgrade, line)
				assert.NotRegexp(t, saysDamage, said, line)
				assert.True(t, code != 0 || command == "status", "%s has succeeded", line)
				if !assert.Empty(t, changed(before, s.files(t, command)), line) || command == "watch" {
					s = newLaterSite(t, arrange)
				}
			}
		})
	}
}
