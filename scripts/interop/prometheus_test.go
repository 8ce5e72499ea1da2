//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// promtool runs the tool of Prometheus, which must find nothing to complain about.
func promtool(t *testing.T, in []byte, args ...string) {
	t.Helper()
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = bytes.NewReader(in)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "promtool %v: %s", args, out)
}

func TestTheAlertsOfPrometheusFireWhenTheyShould(t *testing.T) {
	testkit.Long(t, "it needs Prometheus")
	promtool(t, nil, "check", "rules", "--lint=all", "--lint-fatal", "../monitoring/zodbrepl.rules.yml")
	promtool(t, nil, "test", "rules", "../monitoring/zodbrepl.test.yml")
}

// listening starts a server and returns the address that it logs.
func listening(t *testing.T, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	cmd := exec.CommandContext(ctx, name, args...)
	logged, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cancel(); _ = cmd.Wait() })
	var log bytes.Buffer
	address := regexp.MustCompile(`(?:for HTTP requests|Listening on)" address=(\S+)\n`)
	for part := make([]byte, 1024); !address.Match(log.Bytes()); {
		n, err := logged.Read(part)
		log.Write(part[:n])
		require.NoError(t, err, log.String())
	}
	go func() { _, _ = io.Copy(io.Discard, logged) }()
	return string(address.FindSubmatch(log.Bytes())[1])
}

func get(t *testing.T, url string) string {
	t.Helper()
	r, err := http.Get(url)
	require.NoError(t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	return string(body)
}

// node_exporter reads the file of check, Prometheus reads that and a watch, and each panel of the dashboard shows
// something.
func TestPrometheusReadsTheMetrics(t *testing.T) {
	testkit.Long(t, "it needs Prometheus")
	out, err := exec.Command("../debian.sh", "prometheus-node-exporter").CombinedOutput()
	require.NoError(t, err, "%s", out)
	dir := t.TempDir()
	master, repo, files := filepath.Join(dir, "master.fs"), mkdir(t, dir, "repo"), mkdir(t, dir, "files")
	newPeer(t, ".venv").grow(master, "plain")
	zodbrepl(t, "backup", "-f", master, "-r", repo)
	watch := listening(t, binary, "watch", "--from", repo, "--data", filepath.Join(dir, "standby.fs"), "--http", ":0")
	metrics := get(t, "http://"+watch+"/metrics")
	require.Contains(t, metrics, "zodbrepl_healthy{")
	promtool(t, []byte(metrics), "check", "metrics")

	zodbrepl(t, "check", "-f", master, "-r", repo, "--textfile", filepath.Join(files, "zodbrepl.prom"))
	text, err := os.ReadFile(filepath.Join(files, "zodbrepl.prom"))
	require.NoError(t, err)
	promtool(t, text, "check", "metrics")
	exporter := listening(t, "prometheus-node-exporter", "--web.listen-address=127.0.0.1:0",
		"--collector.disable-defaults", "--collector.textfile", "--collector.textfile.directory="+files)
	metrics = get(t, "http://"+exporter+"/metrics")
	require.Contains(t, metrics, "node_textfile_scrape_error 0\n")
	for line := range strings.Lines(string(text)) {
		if name, _, is := strings.Cut(line, "{"); is && !strings.HasPrefix(line, "#") {
			require.Contains(t, metrics, "\n"+name+"{")
		}
	}

	config := filepath.Join(dir, "prometheus.yml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `global: {scrape_interval: 200ms, scrape_timeout: 200ms}
scrape_configs:
  - {job_name: zodbrepl, static_configs: [{targets: [%q]}]}
  - {job_name: node, static_configs: [{targets: [%q]}]}
`, watch, exporter), 0o644))
	server := listening(t, "prometheus", "--web.listen-address=127.0.0.1:0", "--config.file="+config,
		"--storage.tsdb.path="+filepath.Join(dir, "data"))
	for title, queries := range dashboard(t) {
		shows := func() bool {
			return slices.ContainsFunc(queries, func(query string) bool {
				answer := get(t, "http://"+server+"/api/v1/query?query="+url.QueryEscape(query))
				require.NotContains(t, answer, `"error"`, query)
				return strings.Contains(answer, `"value":`)
			})
		}
		require.Eventually(t, shows, time.Minute, 50*time.Millisecond, "the panel %q is empty: %v", title, queries)
	}
}

// dashboard returns the queries of each panel, as Grafana sends them.
func dashboard(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile("../monitoring/dashboard.json")
	require.NoError(t, err)
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal(text, &board))
	queries := map[string][]string{}
	variables := strings.NewReplacer("$storage", ".*", "$__rate_interval", "5s")
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			queries[p.Title] = append(queries[p.Title], variables.Replace(target.Expr))
		}
	}
	require.Greater(t, len(queries), 5)
	return queries
}
