package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// commented matches the comment sign before a setting of the example, or before an item of its list.
var commented = regexp.MustCompile(`(?m)^( *)# (- |[a-z-]+: [^ ])`)

// settings lets the binary parse its example, which has every setting. The example names other hosts and real paths,
// so it is given to no command but config show.
func (e *extractor) settings(ctx context.Context) error {
	example, err := e.run(ctx, "config", "example")
	if err != nil {
		return err
	}
	path := filepath.Join(e.dir, "example.yaml")
	if err := os.WriteFile(path, []byte(commented.ReplaceAllString(example, "$1$2")), 0o600); err != nil {
		return err
	}
	out, err := e.run(ctx, "ZODBREPL_CONFIG="+path, "config", "--json", "show")
	if err != nil {
		return err
	}
	e.add("environment ZODBREPL_CONFIG")
	var shown struct {
		Settings []struct {
			Setting string
			Values  []string
		}
	}
	if err := json.Unmarshal([]byte(out), &shown); err != nil {
		return err
	}
	if len(shown.Settings) == 0 {
		return errors.New("config show has no settings of the example")
	}
	// One rule gives every setting its variable. The site verifies the rule with some of them.
	for _, s := range shown.Settings {
		e.add("setting "+s.Setting, "value")
		e.add("environment ZODBREPL_" + strings.ToUpper(strings.ReplaceAll(s.Setting, "-", "_")))
		if !e.feedsRepeatable(s.Setting) { // a run for each setting would double the time
			continue
		}
		twice, err := json.Marshal(map[string]any{"storages": map[string]any{"main": map[string]any{
			s.Setting: []string{s.Values[0], s.Values[0]}}}})
		if err != nil {
			return err
		}
		if err := os.WriteFile(path, twice, 0o600); err != nil {
			return err
		}
		if e.succeeds(ctx, "config", "--config", path, "show") {
			e.add("setting "+s.Setting, "list")
		}
	}
	return nil
}

// feedsRepeatable reports whether a setting gives its values to an option that may be repeated.
func (e *extractor) feedsRepeatable(setting string) bool {
	for _, properties := range e.facts {
		if slices.Contains(properties, "repeatable") && slices.Contains(properties, "setting "+setting) {
			return true
		}
	}
	return false
}
