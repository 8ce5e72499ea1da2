package placetest

import (
	"bytes"
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func contractCancelled(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	mustPut(t, p, file, []byte("new"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := p.List(ctx, "")
	require.ErrorIs(t, err, context.Canceled)
	_, err = p.Open(ctx, file)
	require.ErrorIs(t, err, context.Canceled)
	_, err = p.Put(ctx, "other", bytes.NewReader(nil), 0, nil)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, p.Publish(ctx, file, file), context.Canceled)
	require.ErrorIs(t, p.Replace(ctx, file), context.Canceled)
	require.ErrorIs(t, p.Remove(ctx, file), context.Canceled)
	for what, err := range supported(p, map[string]error{
		"extend": p.Extend(ctx, "other", 0, nil),
		"rename": p.Rename(ctx, file, aside),
		"create": p.Create(ctx, "created", nil),
	}) {
		require.ErrorIs(t, err, context.Canceled, what)
	}
	absent(t, p, "created")
	absent(t, p, "other")
	sameBytes(t, []byte("old"), get(t, p, file))
	notPut(t, p, "other")
	require.NoError(t, p.Replace(t.Context(), file), "what was put is still there")
	sameBytes(t, []byte("new"), get(t, p, file))
}

func contractCancelledPut(t *testing.T, p Place) {
	content := text(7, 6<<20)
	var sent int64
	var err error
	put := func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		sent, err = p.Put(ctx, file, bytes.NewReader(content), int64(len(content)), func(int64, int64) { cancel() })
	}
	if filepath.IsAbs(p.String()) { // a directory has only a moment to report what it has written
		synctest.Test(t, put)
	} else {
		put(t)
	}
	require.ErrorIs(t, err, context.Canceled)
	if !p.plain() { // any number of parts may have arrived
		absent(t, p, file)
		mustWrite(t, p, file, content)
		sameBytes(t, content, get(t, p, file))
		return
	}
	require.Positive(t, sent)
	require.Less(t, sent, int64(len(content)))
	again := mustPut(t, p, file, content)
	require.GreaterOrEqual(t, again, int64(len(content))-sent)
	// A server that is ended may not have written all that it had received.
	require.Less(t, again, int64(len(content)), "the beginning is not sent again")
}
