package ui

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

func TestAValueIsTheSameTextInJSON(t *testing.T) {
	var out bytes.Buffer
	slog.New(NewHandler(&out, "json", slog.LevelInfo)).Info("current",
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
