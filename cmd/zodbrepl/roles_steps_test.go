package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// said runs a command line, given as one text, and returns its output.
func said(t *testing.T, code int, line string) string {
	t.Helper()
	var out bytes.Buffer
	got := run(strings.Fields("zodbrepl "+line), &out, &out)
	require.Equal(t, code, got, "%s: %s", line, &out)
	return out.String()
}

// stepIn returns the command line in the output that begins with these words.
func stepIn(t *testing.T, output, words string) string {
	t.Helper()
	line := regexp.MustCompile(`(?m)next:(?s:.*?)zodbrepl (` + words + `.*)$`).FindStringSubmatch(output)
	require.NotNil(t, line, output)
	return line[1]
}

// hostContext returns the context that a command would have now, with the node name and the clock of the environment.
func hostContext(t testing.TB) context.Context {
	s, err := app.BareSite()
	require.NoError(t, err)
	return s.Context(t.Context())
}

// diesAt runs do until it comes to a crash point.
func diesAt(t *testing.T, point string, do func(context.Context)) {
	t.Helper()
	require.PanicsWithValue(t, point, func() {
		do(crashpoint.With(hostContext(t), func(at string) {
			if at == point {
				panic(point)
			}
		}))
	})
}

// promotedPair makes the host a the configured master of epoch 2, which follows from when it is a standby, and b a
// standby that accepts a handover. It returns the directory of both.
func promotedPair(t *testing.T, from string) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(dir)
	for _, name := range []string{"a/repo", "b/repo", "other"} {
		require.NoError(t, os.MkdirAll(name, 0o755))
	}
	require.NoError(t, os.WriteFile("z.yaml", []byte("storages:\n  main: {data: a/Data.fs, repository: a/repo, "+
		"targets: [other, b/repo], from: "+from+"}\n"), 0o644))
	t.Setenv("ZODBREPL_CONFIG", filepath.Join(dir, "z.yaml"))
	require.NoError(t, grow("first.fs", true, 2, 300, "", false))
	said(t, 0, "backup -f first.fs -r "+from)
	said(t, 0, "watch --once")
	said(t, 0, "promote")
	said(t, 0, "backup")
	said(t, 0, "watch --once --accept-handover --data b/Data.fs --from b/repo")
	return dir
}

// offerDies lets a handover from a to b die at a point.
func offerDies(t *testing.T, dir, point string) {
	own, target := backend.Dir(dir+"/a/repo"), dir+"/b/repo"
	diesAt(t, point, func(ctx context.Context) {
		_, _ = handover.Run(ctx, handover.Options{Data: "a/Data.fs", Repository: own, Place: backend.Dir(target),
			Ship: func(context.Context) error {
				o := transport.ShipOptions{Repository: own, Targets: []string{target}}
				_, err := transport.Ship(hostContext(t), o)
				return err
			}})
	})
}

func TestTheNextStepsLeadFromAnOpenOfferToAMaster(t *testing.T) {
	for layout, from := range map[string]string{"own repositories": "a/repo", "a shared directory": "b/repo"} {
		for name, steps := range map[string]func(t *testing.T, dir, refusal string){
			"the offer is withdrawn": func(t *testing.T, _, refusal string) {
				said(t, 0, stepIn(t, refusal, "handover --cancel"))
			},
			"the promotion of the successor has died": func(t *testing.T, dir, refusal string) {
				diesAt(t, "entry kept", func(ctx context.Context) {
					_, _ = standby.Promote(ctx, standby.PromoteOptions{Data: "b/Data.fs",
						Source: backend.Dir(dir + "/b/repo")})
				})
				refusal = said(t, 3, stepIn(t, refusal, "handover --cancel"))
				require.Contains(t, said(t, 0, stepIn(t, refusal, "promote --from")), "in epoch 3")
			},
			"the target is lost": func(t *testing.T, dir, refusal string) {
				require.NoError(t, os.RemoveAll("b"))
				require.Contains(t, said(t, 3, "promote"), "a handover is pending")
				require.Contains(t, refusal, "if "+dir+"/b/repo is permanently lost")
				step := strings.Replace(stepIn(t, refusal, "promote -r"), "REPOSITORY", "a/repo", 1)
				require.Contains(t, said(t, 0, step), "in epoch 3")
				require.NoError(t, os.MkdirAll("b/repo", 0o755))
			},
		} {
			t.Run(layout+": "+name, func(t *testing.T) {
				dir := promotedPair(t, from)
				offerDies(t, dir, "offer shipped")
				refusal := said(t, 3, "promote --exec >started")
				require.NoFileExists(t, "started", "the successor may take over at any time")
				steps(t, dir, refusal)
				require.NoError(t, grow("a/Data.fs", false, 1, 300, "", false))
				said(t, 0, "backup")
			})
		}
	}
}

func TestAMasterWhoseOfferIsNotShippedYetDoesNotStartItsServer(t *testing.T) {
	offerDies(t, promotedPair(t, "b/repo"), "offered")
	said(t, 0, stepIn(t, said(t, 3, "promote --exec >started"), "handover --cancel"))
	require.NoFileExists(t, "started")
	require.Contains(t, said(t, 0, "promote"), "was promoted before")
}

// The successor accepts no handover any more once it has taken over, so only the offer tells where to look.
func TestAHandoverThatDiedIsFinishedAtTheTargetOfItsOffer(t *testing.T) {
	offerDies(t, promotedPair(t, "b/repo"), "offer shipped")
	said(t, 0, "watch --once --accept-handover --data b/Data.fs --from b/repo")
	done := said(t, 0, "handover")
	require.Equal(t, "watch --storage main", stepIn(t, done, "watch"))
	said(t, 0, stepIn(t, done, "watch")+" --once")
}

func TestAShipmentToAClosedEpochLeadsToAMaster(t *testing.T) {
	dir := promotedPair(t, "a/repo")
	diesAt(t, "closed", func(ctx context.Context) {
		_, _ = standby.Promote(ctx, standby.PromoteOptions{Data: "b/Data.fs", Source: backend.Dir(dir + "/b/repo")})
	})
	require.NoError(t, grow("a/Data.fs", false, 1, 300, "", false))
	said(t, 0, stepIn(t, said(t, 3, "backup"), "promote --from"))
	said(t, 0, "backup")
	said(t, 0, "watch --once --data b/Data.fs --from b/repo")
	said(t, 0, "diff a/Data.fs b/Data.fs")
}

func TestTheStepAfterARejoinSelectsTheDatabase(t *testing.T) {
	for options, want := range map[string]string{"": "", " --storage main --from b/repo": " --from DIR/b/repo"} {
		from := "b/repo"
		if options != "" {
			from = "a/repo"
		}
		dir := promotedPair(t, from)
		said(t, 0, "promote --data b/Data.fs")
		step := stepIn(t, said(t, 0, "rejoin"+options), "watch")
		require.Equal(t, "watch"+strings.Replace(want, "DIR", dir, 1)+" --storage main", step)
		said(t, 0, step+" --once")
	}
}
