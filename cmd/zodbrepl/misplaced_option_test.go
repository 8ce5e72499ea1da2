package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
)

func TestNobodyIsAdvisedToCreateADirectoryWithAnOptionInItsName(t *testing.T) {
	p, dir := newPair(t, sshtest.Options{}), t.TempDir()
	require.NoError(t, grow(dir+"/Data.fs", true, 1, 300, "", false))
	advice := func(target string) string {
		_, stderr := p.run(1, "backup", "-f", dir+"/Data.fs", "-r", t.TempDir(), "--target", target)
		return stderr
	}

	for _, target := range []string{dir + "/zodb?limit-rate=2M", dir + "/zodb?patience=1m&limit-rate=2M",
		"file://" + dir + "/zodb&limit-rate=2M", p.url() + "/zodb&patience=1m"} {
		said := advice(target)
		require.NotContains(t, said, "mkdir", target)
		require.Contains(t, said, "file:///path?name=value", target)
	}
	for _, target := range []string{dir + "/r&d", "file://" + dir + "/zodb?limit-rate=2M",
		p.url() + "/zodb?limit-rate=2M&patience=1m"} {
		require.Contains(t, advice(target), "mkdir -p", target)
	}

	_, said := p.run(2, "backup", "-f", dir+"/Data.fs", "-r", t.TempDir(), "--target", dir+"/zodb?keep-last=3")
	require.Contains(t, said, "file:///path?keep-last=3")

	_, said = p.run(1, "init", writeZEOConf(t, dir, dir+"/Data.fs"), "-r", "new", "-o", "z.yaml",
		"--target", dir+"/zodb?limit-rate=2M")
	require.NotContains(t, said, "create it")
	require.Contains(t, said, "file:///path?name=value")
}
