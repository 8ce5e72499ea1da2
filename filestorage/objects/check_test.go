package objects

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
)

// counts returns a report without its lists.
func counts(r Report) Report {
	r.Problems, r.MissingOIDs = nil, nil
	return r
}

// problems returns those of a report as "KIND OID (CLASS)", with " from OID (CLASS)" if there is a referrer.
func problems(r Report) (all []string) {
	for _, p := range r.Problems {
		s := fmt.Sprintf("%s %x (%s)", p.Kind, uint64(p.OID), p.Class)
		if p.Referrer != nil {
			s += fmt.Sprintf(" from %x (%s)", uint64(*p.Referrer), p.ReferrerClass)
		}
		all = append(all, s)
	}
	return all
}

func TestCheck(t *testing.T) {
	leaf, root := state("N"), put(0, holding(strong(1)))
	tooLarge := sized(MaxRecord+1, 9)
	missing := []string{"missing 1 (shop.Item) from 0 (shop.Folder)"}
	damaged := []string{"unreadable 1 (shop.Item) from 0 (shop.Folder)"}
	for _, c := range []struct {
		name     string
		db       *database
		counts   Report
		problems []string
	}{
		{"a database may be empty", &database{b: []byte("FS30")}, Report{}, nil},
		{"references may lead forward, back and to their own object",
			newDatabase(root).commit(put(1, compressed(holding(strong(0), strong(1))))),
			Report{Examined: 2, References: 3}, nil},
		{"old records do not count",
			newDatabase(put(0, holding(strong(9))), put(1, garbage)).commit(root, put(1, leaf)),
			Report{Examined: 2, References: 1}, nil},
		{"a transaction with the status undone does not count",
			newDatabase(root).transaction(filestorage.StatusUndone, put(0, garbage), put(1, leaf)),
			Report{Examined: 1, References: 1, Missing: 1}, missing},

		{"a dangling reference is a problem", newDatabase(root),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"a missing object counts once", newDatabase(put(0, holding(strong(1), strong(1))), put(2, root.data)),
			Report{Examined: 2, References: 3, Missing: 1}, missing},
		{"weak and foreign references may dangle", newDatabase(put(0, holding(weak(7), weak(8), foreign(9)))),
			Report{Examined: 1, Weak: 2, Foreign: 1}, nil},
		{"they are no problem beside one that is", newDatabase(put(0, holding(weak(8), foreign(9), strong(1)))),
			Report{Examined: 1, References: 1, Weak: 1, Foreign: 1, Missing: 1}, missing},

		{"a deleted object is not examined", newDatabase(put(0, leaf), put(1, garbage)).commit(change{oid: 1}),
			Report{Examined: 1}, nil},
		{"a deleted object is missing if one refers to it", newDatabase(root, put(1, leaf)).commit(change{oid: 1}),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"an undone creation is missing", newDatabase(root).undo(1, leaf),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"a back pointer to an undone creation is missing", newDatabase(root).undo(1, leaf).undo(1, leaf),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"an object may be created again", newDatabase(root).undo(1, leaf).commit(put(1, leaf)),
			Report{Examined: 2, References: 1}, nil},

		{"a back pointer has the references of its record", newDatabase(root).undo(0, leaf),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"back pointers may form a chain", newDatabase(root, put(1, leaf)).undo(0, garbage).undo(0, garbage),
			Report{Examined: 2, References: 1}, nil},
		{"a back pointer to an unreadable record is unreadable", newDatabase(root, put(1, garbage)).undo(1, leaf),
			Report{Examined: 2, References: 1, Unreadable: 1}, damaged},
		{"a back pointer to too large a record is not examined", newDatabase(root, put(1, tooLarge)).undo(1, leaf),
			Report{Examined: 1, References: 1, Unexamined: 1}, nil},

		{"too large a record is not examined, and exists", newDatabase(put(1, tooLarge), root),
			Report{Examined: 1, References: 1, Unexamined: 1}, nil},
		{"a record of the largest size is examined", newDatabase(put(0, sized(MaxRecord, 1))),
			Report{Examined: 1, References: 1, Missing: 1}, missing},
		{"an encrypted record is not examined", newDatabase(root, put(1, ".e123")),
			Report{Examined: 1, References: 1, Unexamined: 1}, nil},

		{"the references of an unreadable record do not count",
			newDatabase(root, put(1, state(list(strong(9), weak(9), foreign(9), "\xff")))),
			Report{Examined: 2, References: 1, Unreadable: 1}, damaged},
		{"the first referrer is named, also if it comes later",
			newDatabase(put(1, garbage), put(0, holding(strong(1), strong(1))), put(2, root.data)),
			Report{Examined: 3, References: 3, Unreadable: 1}, damaged},
		{"a referrer states the class that a record has lost", newDatabase(root, put(1, "\x00\x00")),
			Report{Examined: 2, References: 1, Unreadable: 1}, damaged},
		{"weak, foreign and old references make no referrer",
			newDatabase(root, put(1, garbage)).commit(put(0, holding(weak(1), foreign(1)))),
			Report{Examined: 2, Weak: 1, Foreign: 1, Unreadable: 1}, []string{"unreadable 1 (shop.Item)"}},
		{"an unreadable object is no referrer", newDatabase(put(1, state(strong(1)+"\xff"))),
			Report{Examined: 1, Unreadable: 1}, []string{"unreadable 1 (shop.Item)"}},

		{"blobs are only counted if nobody looks for their files", newDatabase(root, put(1, blob)),
			Report{Examined: 2, References: 1, Blobs: 1}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			report := c.db.check(t, Options{})
			assert.Equal(t, c.counts, counts(report))
			assert.Equal(t, c.problems, problems(report))
			assert.NotNil(t, report.Problems, "JSON would have null")
		})
	}
}

func TestAProblemSaysWhatIsWrong(t *testing.T) {
	d := newDatabase(put(0, holding(strong(1), id(2)+"Q", strong(3))), put(1, garbage), put(3, blob))
	report := d.commit(change{oid: 3}).check(t, Options{})
	require.Len(t, report.Problems, 3)
	const referrer = "; oid 0000000000000000 (shop.Folder) refers to it"
	assert.Equal(t, "oid 0000000000000002: is missing"+referrer, report.Problems[0].String())
	assert.Equal(t, "oid 0000000000000003 (shop.Item): was deleted"+referrer, report.Problems[1].String())
	p := report.Problems[2]
	assert.Equal(t, "oid 0000000000000001 (shop.Item): cannot be unpickled: at byte 16 of its pickles: "+
		"unknown pickle opcode"+referrer, p.String())
	assert.Equal(t, d.tid-1, p.TID)

	p.Whole = 0x03d0000000000000
	assert.Contains(t, p.String(), referrer+"; it was whole at 03d0000000000000 (2019-")
}

func TestCheckSeesTheObjectsAsOfItsEnd(t *testing.T) {
	d := newDatabase(put(0, holding(strong(1))))
	end := d.end()
	report, err := Check(t.Context(), d.commit(put(0, garbage), put(1, blob)).file(t), end, Options{})
	require.NoError(t, err)
	assert.Equal(t, Report{Examined: 1, References: 1, Missing: 1}, counts(report))
}

func TestTheFileOfABlobIsThatOfItsCurrentRecord(t *testing.T) {
	d := newDatabase(put(0, holding(strong(1), strong(2))), put(1, blob), put(2, compressed(blob)), put(3, blob))
	first := d.tid
	d.commit(change{oid: 3}).undo(1, blob) // an undo copies the file, under its own tid
	asked := map[filestorage.OID]filestorage.TID{}
	report := d.check(t, Options{HasBlob: func(oid filestorage.OID, tid filestorage.TID) (bool, error) {
		asked[oid] = tid
		return oid == 2, nil
	}})
	assert.Equal(t, map[filestorage.OID]filestorage.TID{1: d.tid, 2: first}, asked)
	assert.Equal(t, Report{Examined: 3, References: 2, Blobs: 2, MissingBlobs: 1}, counts(report))
	require.Equal(t, []string{"missing-blob 1 (ZODB.blob.Blob) from 0 (shop.Folder)"}, problems(report))
	assert.Equal(t, d.tid, report.Problems[0].TID)
}

func TestForeignReceivesTheStrongReferencesOfReadableRecords(t *testing.T) {
	weakForeign := list(text("w"), tuple(id(6), text("other"))) + "Q"
	d := newDatabase(put(1, holding(foreign(7), strong(1), weakForeign, foreign(8))), put(2, state(foreign(9)+"\xff")))
	var got []string
	report := d.check(t, Options{Foreign: func(from filestorage.OID, to Reference) {
		got = append(got, fmt.Sprintf("%d to %d in %s", from, to.OID, to.Database))
	}})
	assert.Equal(t, []string{"1 to 7 in other", "1 to 8 in other"}, got)
	assert.Equal(t, Report{Examined: 2, References: 1, Weak: 1, Foreign: 2, Unreadable: 1}, counts(report))
}

func TestAllProblemsAreCountedAndTheFirstOfEachKindListed(t *testing.T) {
	const n = Listed + 5
	d := newDatabase()
	for oid := range filestorage.OID(n) {
		d.commit(put(oid, holding(strong(n+oid), strong(2*n+oid), strong(3*n+oid))),
			put(n+oid, garbage), put(2*n+oid, blob))
	}
	report := d.check(t, Options{HasBlob: func(filestorage.OID, filestorage.TID) (bool, error) { return false, nil }})
	assert.Equal(t, Report{Examined: 3 * n, References: 3 * n, Blobs: n, Unreadable: n, Missing: n, MissingBlobs: n},
		counts(report))

	listed := map[ProblemKind]int{}
	for _, p := range report.Problems {
		require.Equal(t, new(filestorage.OID(listed[p.Kind])), p.Referrer)
		listed[p.Kind]++
	}
	assert.Equal(t, map[ProblemKind]int{Unreadable: Listed, Missing: Listed, MissingBlob: Listed}, listed)
	for oid := range filestorage.OID(n) {
		referrer, ok := report.MissingOIDs.Get(3*n + oid)
		require.True(t, ok)
		require.EqualValues(t, oid, referrer)
	}
}

// readBlock is how much File.Feed reads at a time.
const readBlock = 512 << 10

func TestARecordMaySpanTheBlocksThatAreRead(t *testing.T) {
	t.Run("with the border at any of its bytes", func(t *testing.T) {
		small := holding(strong(0), strong(9))
		d := newDatabase(put(0, sized(readBlock, 0)), put(1, small))
		border := filestorage.MagicSize + readBlock
		aligned := readBlock - (int(d.pos[1]) - border)
		for before := range filestorage.DataHeaderSize + len(small) + 2 {
			report := newDatabase(put(0, sized(aligned-before, 0)), put(1, small)).check(t, Options{})
			require.Equal(t, Report{Examined: 2, References: 3, Missing: 1}, counts(report), "%d bytes", before)
		}
	})
	t.Run("several of them, one record after the other", func(t *testing.T) {
		d := newDatabase(put(0, sized(6*readBlock, 1)), put(1, sized(readBlock, 2)), put(2, sized(2*readBlock, 3)))
		report := d.undo(1, sized(readBlock, 8)).check(t, Options{})
		assert.Equal(t, Report{Examined: 3, References: 3, Missing: 1}, counts(report))
		assert.Equal(t, []string{"missing 3 (shop.Item) from 2 (shop.Folder)"}, problems(report))
	})
}

func TestGatherJoinsPiecesOfAnySize(t *testing.T) {
	d := newDatabase(put(1, "first"), put(2, "unwanted"), put(3, "x")).undo(1, "the second")
	for size := 1; size <= len(d.b); size++ {
		var got []string
		check := filestorage.NewChecker("Data.fs", filestorage.MagicSize)
		wanted := func(r filestorage.Record) bool { return r.OID != 2 }
		Gather(check, wanted, func(r filestorage.Record, data []byte, skipped error) error {
			got = append(got, fmt.Sprintf("%d %s", r.OID, data))
			return skipped
		})
		for piece := range slices.Chunk(d.b[filestorage.MagicSize:], size) {
			_, err := check.Write(piece)
			require.NoError(t, err)
		}
		require.Equal(t, []string{"1 first", "3 x", "1 the second", "1 "}, got, "pieces of %d bytes", size)
	}
}

func TestProgressGrowsTowardsTheEnd(t *testing.T) {
	d := newDatabase()
	for oid := range filestorage.OID(8) {
		d.commit(put(oid, sized(readBlock, 0)))
	}
	var done []int64
	d.check(t, Options{Progress: func(n, total int64) {
		assert.Equal(t, d.end(), total)
		assert.LessOrEqual(t, n, total)
		done = append(done, n)
	}})
	assert.Greater(t, len(done), 1)
	assert.IsIncreasing(t, done)
}

func TestEveryObjectIsExaminedOnceInTheOrderOfTheFile(t *testing.T) {
	d := newDatabase()
	var want []filestorage.OID
	for _, n := range rand.New(rand.NewPCG(testkit.Seed(t), 0)).Perm(2000) {
		switch oid := filestorage.OID(n); {
		case n%400 == 1:
			d.commit(put(oid, compressed(sized(smallRecord+n, 0))))
		case n%400 == 2:
			d.commit(put(oid, sized(smallRecord+n, 0)))
		case n%7 == 0:
			d.commit(put(oid, garbage))
			want = append(want, oid)
		default:
			d.commit(put(oid, holding(strong(0))))
		}
	}
	report := d.check(t, Options{})
	assert.Equal(t, Report{Examined: 2000, References: int64(2000 - len(want)), Unreadable: int64(len(want))},
		counts(report))
	for i, p := range report.Problems {
		require.Equal(t, want[i], p.OID)
	}
}

func TestCheckFailsIf(t *testing.T) {
	t.Run("the file of a blob cannot be looked for", func(t *testing.T) {
		d := newDatabase(put(1, blob))
		broken := func(filestorage.OID, filestorage.TID) (bool, error) { return false, testkit.ErrBroken }
		report, err := Check(t.Context(), d.file(t), d.end(), Options{HasBlob: broken})
		assert.ErrorIs(t, err, testkit.ErrBroken)
		assert.Empty(t, report.Problems)
	})
	t.Run("the structure of the file is damaged", func(t *testing.T) {
		d := newDatabase(put(1, blob))
		d.b[len(d.b)-1]++
		_, err := Check(t.Context(), d.file(t), d.end(), Options{})
		assert.ErrorAs(t, err, new(*filestorage.CorruptError))
	})
	t.Run("it is cancelled", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		d := newDatabase(put(1, blob))
		_, err := Check(ctx, d.file(t), d.end(), Options{})
		assert.ErrorIs(t, err, context.Canceled)
	})
}
