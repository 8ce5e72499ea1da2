package main

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
)

func TestAValueIsTheSameTextInJSON(t *testing.T) {
	var out bytes.Buffer
	slog.New(ui.NewHandler(&out, "json", slog.LevelInfo)).Info("current",
		"target", &url.URL{Scheme: "sftp", Host: "bms2", Path: "/x"},
		"tid", filestorage.TID(1), "position", 4, "waiting", time.Minute, "address", &net.TCPAddr{Port: 80})
	var line map[string]any
	require.NoError(t, json.Unmarshal(out.Bytes(), &line), out.String())
	_, err := time.Parse(time.RFC3339Nano, line["time"].(string))
	require.NoError(t, err)
	delete(line, "time")
	require.Equal(t, map[string]any{"level": "INFO", "msg": "current", "target": "sftp://bms2/x",
		"tid": "0000000000000001", "position": 4.0, "waiting": "1m0s", "address": ":80"}, line)
}

// A password in a URL is not shown, not even if the URL is where the command does not want one.
func TestNoPasswordIsShown(t *testing.T) {
	const place = "sftp://zope:secret@bms2/srv"
	hides := func(args ...string) {
		t.Helper()
		code, stdout, stderr := runHere(t, args...)
		require.Equal(t, 2, code, "%q: %s", args, stderr)
		require.NotContains(t, stdout+stderr, "secret", "%q", args)
	}
	hides("diff", place, place)
	for _, c := range commands() {
		for _, f := range flagsOf(c) {
			switch name := f.Names()[0]; name {
			case "repository", "from", "to", "ship":
				args := append([]string{c.Name, "--log-level=debug", "--log-format=json"}, required[c.Name]...)
				hides(append(args, "--"+name+"="+place)...)
				hides(append(args, place)...)
				code, stdout, stderr := runHere(t, c.Name, place, "--json") // some take it for a missing file
				require.NotZero(t, code, c.Name)
				require.NotContains(t, stdout+stderr, "secret", c.Name)
			}
		}
	}
}
