package streams

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// oneCopy is a chooser that offers one source to the check, and records the name that it was asked for.
type oneCopy struct {
	IntactSource
	asked string
}

func (c *oneCopy) Choose(_ context.Context, name string, check func(IntactSource) error) bool {
	c.asked = name
	return check(c) == nil
}

func TestOnlyASourceOfSeveralCopiesIsChecked(t *testing.T) {
	for result, want := range map[error]bool{nil: true, io.ErrUnexpectedEOF: false} {
		src := &oneCopy{}
		require.Equal(t, want, ChooseIntact(t.Context(), src, "file", func(IntactSource) error { return result }))
		require.Equal(t, "file", src.asked)
	}

	require.False(t, ChooseIntact(t.Context(), struct{ IntactSource }{}, "file", func(IntactSource) error {
		t.Error("a single copy was read")
		return nil
	}))
}
