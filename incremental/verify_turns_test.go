package incremental

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// verifyTurns verifies with a limit of the time that is over at once, until a round is complete. So each run reads one
// increment or blob. It returns the stamps of the increments, and the number of runs and of those that found a fault.
func verifyTurns(t *testing.T, dir backend.Dir) (read []repository.Stamp, runs, bad int, last verify.Result) {
	t.Helper()
	for last.Partial = true; last.Partial; runs++ {
		require.Less(t, runs, 100, "it does not end")
		var err error
		if last, err = verify.Repository(t.Context(), dir, verify.Options{Local: dir, MaxTime: 1}); err != nil {
			require.ErrorIs(t, err, fault.Corrupt)
			bad++
		}
		for _, c := range last.Chains {
			for _, inc := range c.Increments {
				read = append(read, inc.Stamp)
			}
		}
	}
	return read, runs, bad, last
}

// turnsWorld has two chains of three increments, with a blob each.
func turnsWorld(t *testing.T) (*blobWorld, []repository.Increment, []repository.Stamp) {
	w := newBlobWorld(t)
	for i := range 6 {
		w.commit(5)
		w.backup(w.blobs, func(o *BackupOptions) { o.Full = i == 3 })
	}
	incs := incrementsOf(t, w.repo)
	var stamps []repository.Stamp
	for _, inc := range incs {
		stamps = append(stamps, inc.Stamp)
	}
	require.Len(t, stamps, 6)
	return w, incs, stamps
}

func TestALimitedVerificationReadsEverythingInTurns(t *testing.T) {
	w, incs, stamps := turnsWorld(t)
	begun := time.Now().Truncate(time.Second)
	read, runs, _, last := verifyTurns(t, w.repo)
	require.Equal(t, stamps, read)
	require.Equal(t, 12, runs, "each blob has a run, too")
	require.False(t, last.Since.Before(begun))
	require.Equal(t, hints.Verified{Since: last.Since}, hints.ReadVerified(t.Context(), w.repo),
		"the next round begins anew")

	// What comes in the middle of a round is read as well, and what is gone begins another one.
	limited := verify.Options{Local: w.repo, MaxTime: 1}
	for range 2 {
		res, err := verify.Repository(t.Context(), w.repo, limited)
		require.NoError(t, err)
		require.True(t, res.Partial)
	}
	w.commit(5)
	w.backup(w.blobs)
	read, _, _, _ = verifyTurns(t, w.repo)
	require.Len(t, read, 5)
	require.Equal(t, stamps[2:], read[:4])
	_, err := verify.Repository(t.Context(), w.repo, limited)
	require.NoError(t, err)
	h := hints.ReadVerification(t.Context(), w.repo)
	require.Equal(t, incs[1].File, h.Verified.Next)
	h.Verified.Next = "2000-01-01-00-00-00.fsz"
	require.NoError(t, h.Write(t.Context(), w.repo))
	read, _, _, _ = verifyTurns(t, w.repo)
	require.Len(t, read, 7)
	require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir)))
	read, _, _, _ = verifyTurns(t, w.repo)
	require.Len(t, read, 7)
}

func TestARoundThatFindsAFaultProvesNothing(t *testing.T) {
	w, incs, stamps := turnsWorld(t)
	whole, err := verify.Repository(t.Context(), w.repo, verify.Options{Local: w.repo, MaxTime: time.Hour})
	require.NoError(t, err)
	require.False(t, whole.Since.IsZero(), "everything is proven at once")

	data, err := os.ReadFile(w.repo.Path(incs[1].File))
	require.NoError(t, err)
	writeFile(t, w.repo.Path(incs[1].File), string(data[:len(data)-1]))
	_, err = verify.Repository(t.Context(), w.repo, verify.Options{Local: w.repo, MaxTime: time.Hour})
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, whole.Since, hints.ReadVerified(t.Context(), w.repo).Since)
	read, _, bad, last := verifyTurns(t, w.repo)
	require.Equal(t, stamps, read, "what lies behind it is read all the same")
	require.Equal(t, 1, bad)
	require.Equal(t, whole.Since, last.Since)

	writeFile(t, w.repo.Path(incs[1].File), string(data))
	id := blob.ID{OID: 5, TID: incs[2].Entry.Data.LastTID}
	path := w.repo.Path(blob.Store.Path(id.OID, id.TID))
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	content[0]++
	require.NoError(t, os.Remove(path))
	writeFile(t, path, string(content))
	_, _, bad, _ = verifyTurns(t, w.repo)
	require.Equal(t, 1, bad)
}

func TestDamageStaysKnownUntilAsMuchWasReadWithoutAFault(t *testing.T) {
	w, incs, _ := turnsWorld(t)
	check := func(o verify.Options) finding.Finding {
		t.Helper()
		o.Local = w.repo
		_, _ = verify.Repository(t.Context(), w.repo, o)
		return findingIn(t, w.repo, finding.DamagedRepository)
	}
	whole, quick, limited := verify.Options{}, verify.Options{Quick: true}, verify.Options{MaxTime: 1}
	require.Zero(t, check(whole))

	id := blob.ID{OID: 5, TID: incs[0].Entry.Data.LastTID}
	path := w.repo.Path(blob.Store.Path(id.OID, id.TID))
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	damage := func(content string) {
		t.Helper()
		require.NoError(t, os.Remove(path))
		writeFile(t, path, content)
	}
	other := []byte(string(content))
	other[0]++
	damage(string(other))
	require.Zero(t, check(quick), "the size is right")
	found := check(whole)
	require.Contains(t, found.Problem, id.String())
	require.NotEmpty(t, fault.Next(found.Err()))
	require.Equal(t, found, check(quick))
	damage(string(content))
	require.Equal(t, found, check(quick))
	require.Equal(t, found, check(limited), "it has read one increment")
	_, _, bad, _ := verifyTurns(t, w.repo)
	require.Zero(t, bad)
	require.Zero(t, findingIn(t, w.repo, finding.DamagedRepository))

	damage("")
	require.NotZero(t, check(quick))
	require.Less(t, check(quick).Depth, finding.Thorough)
	damage(string(content))
	require.Zero(t, check(quick))

	// The round has read the increments before the damage was there.
	require.Zero(t, check(limited))
	file := w.repo.Path(incs[0].File)
	require.NoError(t, os.Rename(file, file+".away"))
	require.NotZero(t, check(whole))
	require.NotZero(t, check(limited))
	require.NoError(t, os.Rename(file+".away", file))
	require.Zero(t, check(whole))
}

func TestADamagedListIsAFaultAtAnyTurnAndHidesNoOtherBlob(t *testing.T) {
	w, incs, _ := turnsWorld(t)
	limited := verify.Options{Local: w.repo, MaxTime: 1}
	for range incs {
		_, err := verify.Repository(t.Context(), w.repo, limited)
		require.NoError(t, err)
	}
	list := incs[1].Entry.Data.Blobs.File
	writeFile(t, w.repo.Path(list), "")
	_, _, bad, last := verifyTurns(t, w.repo)
	require.NotZero(t, bad, "the round had read that increment before")
	require.Zero(t, last.Since)
	require.Contains(t, findingIn(t, w.repo, finding.DamagedRepository).Problem, list)

	lost := blob.Store.Path(5, incs[5].Entry.Data.LastTID)
	require.NoError(t, os.Remove(w.repo.Path(lost)))
	var faulty []string
	res, err := verify.Repository(t.Context(), w.repo,
		verify.Options{Faulty: func(name string) { faulty = append(faulty, name) }})
	require.Error(t, err)
	require.Equal(t, []string{incs[1].File, lost}, faulty)
	require.Empty(t, res.Warnings)
}

func TestLiveBlobsBehindADamagedListStayUnexaminedUntilAWholeRound(t *testing.T) {
	w, incs, _ := turnsWorld(t)
	isUnexaminedAfterARound := func() bool {
		for res := (verify.Result{Partial: true}); res.Partial; {
			res, _ = verify.Repository(t.Context(), w.repo,
				verify.Options{Local: w.repo, MaxTime: 1, Blobs: w.dir, Live: new(verify.LiveBlobs)})
		}
		_, is := finding.Open(t.Context(), "", w.repo).Get(finding.UnfinishedBlobAudit)
		return is
	}
	for i, isOfNewestChain := range map[int]bool{1: false, 4: true} {
		list := w.repo.Path(incs[i].Entry.Data.Blobs.File)
		require.NoError(t, os.Rename(list, list+".away"))
		require.Equal(t, isOfNewestChain, isUnexaminedAfterARound())
		require.NoError(t, os.Rename(list+".away", list))
		require.False(t, isUnexaminedAfterARound())
	}
}
