package restore_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
)

// requireOneNewest: recover, diff, verify -f, export and the page agree about the newest state of a
// repository, or all find that it has none.
func (s *site) requireOneNewest(repo backend.Dir) {
	ctx := context.Background()
	var newest bytes.Buffer
	res, refusal := restore.Recover(ctx, restore.RecoverOptions{Source: repo, Stdout: &newest,
		Blobs: restore.BlobOptions{None: true}})
	stored, err := diff.OpenRepository(ctx, repo)
	if refusal != nil {
		require.Error(s.t, err, "diff has a newest state of %s, and recover has none: %s", repo, refusal)
		return
	}
	require.NoError(s.t, err)
	defer stored.Close()

	dir, err := os.MkdirTemp(filepath.Dir(string(repo)), "newest")
	require.NoError(s.t, err)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "Data.fs")
	require.NoError(s.t, os.WriteFile(path, newest.Bytes(), 0o644))
	file, err := diff.OpenFileSide(ctx, path)
	require.NoError(s.t, err)
	defer file.Close()
	differences, err := diff.Compare(ctx, diff.Options{A: file, B: stored})
	require.NoError(s.t, err)
	require.True(s.t, differences.Same, "diff of %s", repo)

	compared, err := scrub.File(ctx,
		scrub.FileOptions{Path: path, Options: scrub.Options{Sources: []backend.Source{repo}}})
	require.NoError(s.t, err)
	defer compared.Close()
	require.NoError(s.t, compared.Err())
	require.Equal(s.t, []any{res.Chain, res.Size}, []any{compared.Chain, compared.End}, "verify -f of %s", repo)

	require.NoError(s.t, restore.Snapshots(ctx, restore.SnapshotOptions{Source: repo, Scratch: dir},
		func(exported *restore.Snapshot) (bool, error) {
			require.Equal(s.t, []any{res.Chain, res.Size}, []any{exported.Chain, exported.End}, "export of %s", repo)
			return false, nil
		}))

	c, err := catalog.Read(ctx, repo, catalog.Options{Skim: true})
	require.NoError(s.t, err)
	if c.Past.Head.Epoch > 1 && slices.ContainsFunc(c.LeftOut, func(p repository.Problem) bool {
		return repository.StampOf(p.File) == res.Chain && !c.Past.Mentions(p.File)
	}) { // only its content shows whose it is, so the page names it as left out
		require.True(s.t, c.Decisive[res.Chain], "a prune of %s may remove the newest chain", repo)
		return
	}
	require.Equal(s.t, []any{res.Chain, res.Size}, []any{c.Newest().Stamp, c.Newest().End()}, "the page of %s", repo)
}
