package sftp

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAReadThatIsCanceledIsNotTheEndOfTheFile(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := newReadAhead(ctx, nil, nil, 0, 100).Read(make([]byte, 100))
	require.ErrorIs(t, err, context.Canceled)
}
