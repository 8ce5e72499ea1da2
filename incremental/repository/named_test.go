package repository_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func writeName(t *testing.T, dir backend.Dir, name string, tid filestorage.TID) repository.NamedMoment {
	t.Helper()
	m, err := repository.WriteName(t.Context(), dir, repository.NamedMoment{Name: name, TID: tid})
	require.NoError(t, err)
	return m
}

func TestNamesAreInForceUntilTheyAreDropped(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	read := func() []repository.NamedMoment {
		names, err := repository.ReadNames(t.Context(), dir)
		require.NoError(t, err)
		return names
	}
	assert.Empty(t, read())
	late, early := writeName(t, dir, "a", 9), writeName(t, dir, "release/6.2", 3)
	require.NoError(t, os.WriteFile(dir.Path("names/README"), nil, 0o600))
	assert.Equal(t, []repository.NamedMoment{early, late}, read())

	for range 2 {
		require.NoError(t, repository.DropName(t.Context(), dir, late.ID))
	}
	assert.Equal(t, []repository.NamedMoment{early}, read())
	again := writeName(t, dir, "a", 9)
	assert.Equal(t, []repository.NamedMoment{early, again}, read(), "the same name and moment, given again")

	_, err := repository.ReadNames(t.Context(), backend.Dir(dir.Path("not mounted")))
	assert.Error(t, err)
}

func TestANameThatCannotBeReadIsAnError(t *testing.T) {
	const good = `{"format":1,"name":"a","tid":"0000000000000009","later":true}`
	for title, c := range map[string]struct {
		content, hashed string
		want            error
	}{
		"an unknown member is ignored": {content: good},
		"one digit of the tid differs": {strings.Replace(good, "9", "8", 1), good, fault.Corrupt},
		"a later format":               {content: strings.Replace(good, "1", "2", 1), want: fault.LaterFormat},
		"no tid":                       {content: `{"format":1,"name":"a"}`, want: fault.Corrupt},
		"a control character":          {content: strings.Replace(good, `"a"`, `"\u001b"`, 1), want: fault.Corrupt},
	} {
		t.Run(title, func(t *testing.T) {
			dir := backend.Dir(t.TempDir())
			other := writeName(t, dir, "other", 1)
			if c.hashed == "" {
				c.hashed = c.content
			}
			id := history.HashOf([]byte(c.hashed)).String()
			require.NoError(t, os.WriteFile(dir.Path("names/"+id), []byte(c.content), 0o600))
			names, err := repository.ReadNames(t.Context(), dir)
			assert.ErrorIs(t, err, c.want)
			assert.Contains(t, names, other)

			require.NoError(t, repository.DropName(t.Context(), dir, id))
			_, err = repository.ReadNames(t.Context(), dir)
			assert.NoError(t, err)
		})
	}
}

func TestSpellingsOfNames(t *testing.T) {
	for given, want := range map[string]string{
		" Vor  U\u0308bergabe\n": "Vor Übergabe", "../6.2": "../6.2", strings.Repeat("語", 60): strings.Repeat("語", 60),
		"": "", " ": "", "--full": "", "Name:a": "", "a\x1b[2J": "", "a\u202eb": "", "\xfc": "",
		strings.Repeat("a", 61): "",
	} {
		got, err := repository.ParseMomentName(given)
		assert.Equal(t, want, got)
		if want == "" {
			assert.ErrorIs(t, err, fault.Usage, "%q", given)
		}
	}
	names := []repository.NamedMoment{{Name: "Vor Übergabe"}, {Name: "Vor Ubergabe"}}
	assert.Equal(t, names[:1], repository.FindNames(names, "vor u\u0308BERGABE "))
}

func TestNoOtherRunGivesANameBetweenTheCheckAndTheWrite(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	other, err := dir.Lock(t.Context(), "zodbrepl.names.lock")
	require.NoError(t, err)
	result := make(chan error, 1)
	go func() {
		_, err := repository.GiveName(t.Context(), dir, repository.NamedMoment{Name: "a", TID: 2})
		result <- err
	}()
	select {
	case err := <-result:
		require.Fail(t, "it did not wait for the lock", "%v", err)
	case <-time.After(100 * time.Millisecond):
	}
	writeName(t, dir, "A", 1)
	require.NoError(t, other.Close())
	assert.ErrorIs(t, <-result, fault.Usage)
}
