package main

import (
	"bytes"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// This file has the steps that change the files of a sample.

func (p *process) output() string { return p.stdout.String() + p.stderr.String() }

// edit changes the members of a JSON file.
func (s *site) edit(name string, change func(members map[string]any)) {
	members := s.members(name)
	change(members)
	doc, err := json.Marshal(members)
	require.NoError(s.t, err)
	s.write(name, doc)
}

func (s *site) members(name string) (members map[string]any) {
	require.NoError(s.t, json.Unmarshal(s.read(name), &members))
	return members
}

// restamp gives the increment of a manifest in share another stamp, there and in the state of bms2.
func (s *site) restamp(manifest, stamp string) {
	old := strings.TrimSuffix(path.Base(manifest), ".manifest")
	for _, name := range slices.Concat(s.glob("share/*"), s.glob("bms2/*.zodbrepl")) {
		s.write(name, bytes.ReplaceAll(s.read(name), []byte(old), []byte(stamp)))
		s.rename(name, strings.ReplaceAll(name, old, stamp))
	}
}

func (s *site) newestManifest(repository string) string {
	return slices.Max(s.glob(repository + "/*.manifest"))
}

// endOf returns how the state of a standby names the end of the increment with this file.
func (s *site) endOf(file string) map[string]any {
	m := s.members(strings.TrimSuffix(file, path.Ext(file)) + ".manifest")
	return map[string]any{"chain": m["chain"], "stamp": m["stamp"], "position": m["end"], "last_tid": m["last_tid"],
		"tail": m["tail"], "time": m["created"]}
}
