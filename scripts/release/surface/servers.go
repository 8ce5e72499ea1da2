package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(\w+?)(?:_bucket|_sum|_count)?\{(.*)\} \S+$`)
	metricLabel  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// servers records the routes and metrics of each command that answers over HTTP. So that the facts do not depend on
// timing, a server is read when it shows the metrics that appear last, and has no hook that a signal could end.
func (e *extractor) servers(ctx context.Context) error {
	// The first replay fails, for the metric of conditions.
	failOnce := dumpTo("before-replay") + "; test -e failed || ! touch failed"
	for _, s := range []struct {
		args []string
		last []string
	}{
		{on("first", "serve"), []string{"zodbrepl_copy_lag_seconds", "zodbrepl_copy_verified"}},
		{on("first", "backup", "--live", "--after", ""),
			[]string{"zodbrepl_copy_lag_seconds", "zodbrepl_copy_verified", "zodbrepl_copy_live"}},
		{on("second", "watch", "--from", "target", "--zeo", loopback, "--before-replay", failOnce,
			"--after-replay", ""), []string{`zodbrepl_healthy\S* 1`, "zodbrepl_applied_age", "zodbrepl_lag"}},
	} {
		server, err := e.start(ctx, append(s.args, "--http", loopback))
		if err != nil {
			return err
		}
		metrics, err := server.await(ctx, "/metrics", s.last)
		if err == nil {
			e.metrics(s.args[0], metrics)
			err = e.routes(ctx, s.args[0], server)
		}
		if err = errors.Join(err, server.stop()); err != nil {
			return err
		}
	}
	return nil
}

func (e *extractor) routes(ctx context.Context, command string, s *server) error {
	paths := append(slices.Clone(e.paths), "/healthz?format=json", "/role?format=json", "/role?is=master",
		"/role?is=promoted", "/role?is=standby", "/role?storage=first", "/role?storage=unknown")
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		answer, _, err := s.get(ctx, path)
		if err != nil {
			return err
		}
		if answer.StatusCode == http.StatusNotFound || command == "watch" && strings.Contains(path, "storage=") {
			continue
		}
		subject := "route " + command + " GET " + path
		mediaType, _, _ := strings.Cut(answer.Header.Get("Content-Type"), ";")
		e.add(subject, mediaType)
		if !strings.HasPrefix(path, "/healthz") { // whose status depends on the load of the machine
			e.add(subject, fmt.Sprint("status ", answer.StatusCode))
		}
	}
	return nil
}

func (e *extractor) metrics(command, text string) {
	for _, m := range metricType.FindAllStringSubmatch(text, -1) {
		e.add("metric "+m[1], m[2], "from "+command)
	}
	for _, m := range metricSample.FindAllStringSubmatch(text, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(m[2], -1) {
			e.add("metric "+m[1], "label "+label[1])
		}
	}
}
