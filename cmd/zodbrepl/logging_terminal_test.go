package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAWarningAtATerminalReadsLikeAnError(t *testing.T) {
	for format, want := range map[string]string{
		"":     "zodbrepl: warning: lost\n  storage: main\n  file: a\\x0a\\x1b[2J\n  next: this\n    or that\n",
		"text": "level=WARN msg=lost storage=main",
	} {
		tty, shown := terminal(t)
		c := console{stderr: tty, storage: "main"}
		c.logFormat = format
		c.logger().Warn("lost", "file", "a\n\x1b[2J", "next", "this\nor that")
		require.Contains(t, strings.ReplaceAll(shown(), "\r", ""), want)
	}
}
