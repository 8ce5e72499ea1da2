package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
)

func TestAWarningAtATerminalReadsLikeAnError(t *testing.T) {
	for format, want := range map[string]string{
		"":     "zodbrepl: warning: lost\n  storage: main\n  file: a\\x0a\\x1b[2J\n  next: this\n    or that\n",
		"text": "level=WARN msg=lost storage=main",
	} {
		tty, shown := terminal(t)
		c := ui.Console{Stderr: tty, Storage: "main"}
		c.LogFormat = format
		c.Logger().Warn("lost", "file", "a\n\x1b[2J", "next", "this\nor that")
		require.Contains(t, strings.ReplaceAll(shown(), "\r", ""), want)
	}
}
