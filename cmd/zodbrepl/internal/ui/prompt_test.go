package ui

import (
	"bufio"
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASignalEndsTheWaitForAnAnswer(t *testing.T) {
	in, typed := io.Pipe()
	defer typed.Close()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	_, err := ReadLine(ctx, bufio.NewReader(in), io.Discard, "Which?", "")
	require.ErrorIs(t, err, context.Canceled)
}
