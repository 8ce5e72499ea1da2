package s3

import (
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
)

func requireRefused(t *testing.T, b *Bucket, says string) {
	t.Helper()
	ctx, errs := t.Context(), map[string]error{}
	_, errs["open"] = b.Open(ctx, anEntry)
	_, errs["list"] = b.List(ctx, "")
	_, errs["list the log"] = b.List(ctx, "log")
	_, errs["tail"] = b.Tail(ctx, anEntry, 0)
	_, errs["facts"] = b.Facts(ctx, anEntry)
	errs["create"] = b.Create(ctx, anEntry, nil)
	errs["write"] = backend.WriteFile(ctx, b, "standby/a", nil)
	errs["remove"] = b.Remove(ctx, anEntry)
	for use, err := range errs {
		require.ErrorContains(t, err, says, use)
		require.NotErrorIs(t, err, fs.ErrNotExist, use)
	}
}

func TestAMistypedURLIsNoEmptyRepository(t *testing.T) {
	s, _ := begun(t)
	requireRefused(t, openURL(t, s.URL("sit"), Options{}), `prefix "sit"`)
	requireRefused(t, openURL(t, s.URL(""), Options{}), `prefix ""`)
	requireRefused(t, openURL(t, "s3://mistyped/site?endpoint="+s.Endpoint, Options{MayBegin: true}),
		`bucket "mistyped"`)
	require.Zero(t, count(s, isPut))
}

func TestTheFirstWriteBeginsAPrefix(t *testing.T) {
	s := s3test.Start(t)
	b := openURL(t, s.URL(""), Options{MayBegin: true})
	_, err := b.Open(t.Context(), anEntry)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Empty(t, s.List(""))
	require.NoError(t, b.Create(t.Context(), anEntry, nil))
	require.Equal(t, `{"format":1}`+"\n", string(s.Get(markerName)))
}

func TestACopiedRepositoryNeedsNoMarker(t *testing.T) {
	s := s3test.Start(t)
	s.Put("site/"+anEntry, []byte("x"))
	_, err := openURL(t, s.URL("site"), Options{}).Open(t.Context(), aFull)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestAbsenceIsBelievedAfterAReadUntilTheRepositoryVanishes(t *testing.T) {
	s, _ := begun(t)
	s.Put("site/"+anEntry, []byte("x"))
	b := writerOf(t, s)
	_, err := readFile(t, b, anEntry)
	require.NoError(t, err)
	_, err = b.Open(t.Context(), aFull)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.Len(t, s.Requests(), 2)

	s.Delete(s.List("")...)
	b.known.Load().at = time.Now().Add(-recheck)
	requireRefused(t, b, "vanished")
	require.Empty(t, s.List(""))
}

func TestAnUnreadableMarkerIsRefused(t *testing.T) {
	s := s3test.Start(t)
	for text, kind := range map[string]error{`{"format":2,"archive":[]}`: fault.LaterFormat, "{}": fault.Corrupt} {
		s.Put("site/"+markerName, []byte(text))
		require.ErrorIs(t, writerOf(t, s, "archive=yes").Create(t.Context(), anEntry, nil), kind)
	}
	require.Zero(t, count(s, isPut))
}
