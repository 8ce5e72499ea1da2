package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"zodbrepl/fixtures"
)

// siteConfig has the two nodes of the site as two databases, so that they share the hooks. Its paths are relative to
// the working directory. min-free is low so that no answer depends on the disk.
const siteConfig = `
min-free: 1
interval: 20ms
refresh: 20ms
storages:
  first: {data: first/Data.fs, repository: first/repository, targets: [target]}
  second: {data: second/Data.fs, repository: second/repository, targets: [target]}
`

// site lets a master and a standby go through their life in the working directory. It records the variables of their
// hooks, their log lines, their exit codes, and the answers of their servers.
func (e *extractor) site(ctx context.Context) error {
	if err := e.prepareSite(); err != nil {
		return err
	}
	err := e.backups(ctx)
	if err == nil {
		err = e.servers(ctx)
	}
	if err == nil {
		err = e.exchange(ctx)
	}
	return errors.Join(err, e.hooks())
}

func (e *extractor) prepareSite() error {
	for _, dir := range []string{"first/repository", "second/repository", "target", "hooks"} {
		if err := os.MkdirAll(filepath.Join(e.dir, dir), 0o700); err != nil {
			return err
		}
	}
	config := siteConfig
	for subject := range e.facts {
		if name, ok := strings.CutPrefix(subject, "setting "); ok && isHook.MatchString(name) {
			config += fmt.Sprintf("%s: %s\n", name, dumpTo(name))
		}
	}
	if err := os.WriteFile(filepath.Join(e.dir, "site.yaml"), []byte(config), 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(e.dir, "first/Data.fs"), fixtures.Plain(), 0o600)
}

// on returns the arguments of a command on a node of the site. Options name the node, not variables: hooks would
// inherit those.
func on(node, command string, options ...string) []string {
	return append([]string{command, "--config", "site.yaml", "--storage", node, "--log-format", "json",
		"--log-level", "info"}, options...)
}

// steps runs commands that must succeed, and records their log lines.
func (e *extractor) steps(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		out, err := e.run(ctx, args...)
		if err != nil {
			return err
		}
		for line := range strings.Lines(out) {
			var values map[string]any
			if json.Unmarshal([]byte(line), &values) != nil { // the result, as text
				continue
			}
			for key, value := range values {
				e.add("log "+key, strings.Replace(fmt.Sprintf("%T", value), "float64", "number", 1))
			}
		}
	}
	return nil
}

// exits records the exit code of a command in a situation.
func (e *extractor) exits(ctx context.Context, situation string, args ...string) {
	_, code := e.try(ctx, args...)
	e.add(fmt.Sprint("exit ", args[0], " ", code), "seen "+situation)
}

func (e *extractor) commit() error {
	g, err := fixtures.Open(filepath.Join(e.dir, "first/Data.fs"), fixtures.Options{NoSync: true})
	if err != nil {
		return err
	}
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 1)), 3, 100)
	return errors.Join(err, g.Close())
}

// backups fills the repository and the target, and does all that leaves a record for the metrics.
func (e *extractor) backups(ctx context.Context) error {
	if err := errors.Join(e.steps(ctx, on("first", "backup")), e.commit()); err != nil {
		return err
	}
	e.exits(ctx, "with a missing Data.fs", on("first", "backup", "--data", "missing.fs")...)
	e.exits(ctx, "with an unknown option", "backup", "--no-such-option")
	e.exits(ctx, "with an unknown option", "check", "--no-such-option")
	e.exits(ctx, "with too little free space", on("first", "check", "--min-free", "1000000G")...)
	err := e.steps(ctx, on("first", "backup"), on("first", "ship"), on("first", "verify", "--max-time", "1h"),
		on("first", "drill", "--scratch", "."), on("first", "recover", "--output", "recovered.fs"),
		[]string{"ZODBREPL_CONFIG=site.yaml", "ZODBREPL_STORAGE=first", "ZODBREPL_KEEP_LAST=10", "prune"})
	if err != nil {
		return err
	}
	e.add("environment ZODBREPL_STORAGE") // prune has needed all three
	e.exits(ctx, "when all is backed up", on("first", "check")...)
	return nil
}

// exchange moves the master's role to the second node by a handover, and back by a promotion.
func (e *extractor) exchange(ctx context.Context) error {
	watch, err := e.start(ctx, on("second", "watch", "--from", "target", "--accept-handover", "--http", loopback))
	if err != nil {
		return err
	}
	defer watch.stop()
	accepts := func() bool { return e.succeeds(ctx, on("first", "handover", "--dry-run")...) }
	// The commit makes this watch replay. It exits by itself, so no signal ends its hooks.
	if err := errors.Join(watch.until("that it accepts a handover", accepts), e.commit()); err != nil {
		return err
	}
	e.exits(ctx, "on a standby", on("second", "backup")...)
	e.exits(ctx, "beside another watch", on("second", "watch", "--from", "target", "--once")...)
	if err := e.steps(ctx, on("first", "handover")); err != nil {
		return err
	}
	if err := watch.wait(); err != nil {
		return err
	}
	err = e.steps(ctx, on("second", "backup"), on("first", "rejoin", "--from", "target"),
		on("first", "watch", "--from", "target", "--once"))
	if err != nil {
		return err
	}
	// promote would wait for a server after a command that succeeds.
	e.try(ctx, on("first", "promote", "--exec", dumpTo("exec")+"; false")...)
	return nil
}
