package browse_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
)

func TestAnItemChangesWithItsParts(t *testing.T) {
	s := NewSite(t)
	edit := s.Store(" editor", Item(PageText, "value", "<p>longer</p>"))
	var rows []string
	for _, i := range slices.Concat(s.List("/Plone/news").Items, s.List("/Plone/news/page", At(edit-1)).Items) {
		rows = append(rows, fmt.Sprintf("%s %s %q %d %s", i.Name, i.Type, i.Title, *i.Size, i.LastChange.User))
	}
	require.Equal(t, []string{fmt.Sprintf(`a.pdf File "" %d creator`, len(s.PDFText())),
		`page Document "First" 13 editor`, `page Document "First" 10 creator`}, rows)
}

func TestTheLiveFileIsUsedWhenItHasTheMoment(t *testing.T) {
	s := NewSite(t)
	first := s.G.LastTID()
	second := s.Store("", Document("Second"))
	third := s.Store("", Document("Third"))
	s.BackupAll()
	require.NoError(t, s.G.Pack(second))
	s.BackupAll()
	unsaved := s.Store("", Document("Unsaved"))
	for tid, want := range map[filestorage.TID]string{first: "First 1", second: "Second 0", third: "Third 0",
		unsaved: "Unsaved 0"} {
		title := s.List("/Plone/news/page", At(tid)).Items[0].Title
		require.Equal(t, want, fmt.Sprint(title, " ", s.Chains))
	}
}

func TestARolledBackFileDoesNotHaveTheLostMoments(t *testing.T) {
	s := NewSite(t)
	older := filepath.Join(s.Out, "Data.fs")
	require.NoError(t, os.WriteFile(older, s.Bytes(), 0o600))
	lost := s.Store("", Document("Lost"))
	s.BackupAll()
	require.Equal(t, "Lost", s.List("/Plone/news/page", At(lost+5),
		func(r *browse.Request) { r.Data = older }).Items[0].Title)
}

func TestNoIndexFileChangesAnAnswer(t *testing.T) {
	s := NewSite(t)
	var filler []fixtures.Record // they hide the other objects from the checks of an index file
	for i := range OID(2000) {
		filler = append(filler, Item(Free+i))
	}
	s.Store("", filler...)
	f, closer, err := filestorage.Open(s.G.Path())
	require.NoError(t, err)
	defer closer.Close()
	var good, lacking, wrong filestorage.Index
	saved := s.G.Size()
	require.NoError(t, f.ExtendIndex(t.Context(), &good, filestorage.MagicSize, saved))
	for id, pos := range good.All() {
		if wrong.Set(id, pos+1); id != News {
			lacking.Set(id, pos)
			wrong.Set(id, pos)
		}
	}
	edit := s.Store("", Document("Second"))
	now, before := s.List("/Plone/news"), s.List("/Plone/news", At(edit-1))
	space, err := diskusage.Measure(t.Context(), s.Ask("/"), diskusage.ByClass, 9)
	require.NoError(t, err)
	for _, index := range []*filestorage.Index{&good, &lacking, &wrong} {
		require.NoError(t, filestorage.SaveIndex(s.G.Path()+".index", index, saved))
		_, _, err := f.LoadIndex(s.G.Path() + ".index")
		require.NoError(t, err)
		again, err := diskusage.Measure(t.Context(), s.Ask("/"), diskusage.ByClass, 9)
		require.NoError(t, err)
		require.Equal(t, space, again)
		require.Equal(t, now, s.List("/Plone/news"))
		require.Equal(t, before, s.List("/Plone/news", At(edit-1)))
	}
}

func TestAFileThatHasLostItsEndSaysSo(t *testing.T) {
	s := NewSite(t)
	cut := s.Bytes()
	s.Store("", Document("Saved"))
	s.BackupAll()
	s.Store("", Document("Unsaved"))
	latest := func(r *browse.Request) { r.IsExact = true }
	require.Equal(t, "Saved", s.List("/Plone/news/page", latest).Items[0].Title)
	require.Zero(t, s.Chains)
	require.NoError(t, os.WriteFile(s.G.Path(), cut, 0o600))
	require.ErrorContains(t, new(s.List("/")).Err(), "the last transaction of the backups")
	require.Equal(t, "Saved", s.List("/Plone/news/page", latest).Items[0].Title)
	require.NoError(t, os.WriteFile(s.G.Path(), append(cut, make([]byte, 100)...), 0o600))
	torn := s.List("/", OnlyFile)
	require.ErrorIs(t, torn.Err(), fault.Corrupt)
	require.NoError(t, new(s.List("/", OnlyFile, latest, func(r *browse.Request) { r.At.TID = torn.LastTID })).Err())
}

func TestAPathThatHasChangedHandsHidesNothing(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, "a.pdf", PDF, "page", Page, Tuple{1}, Free), Item(Free))
	s.Store("mover", SmallTree(NewsTree), SmallTree(PloneTree, "a.pdf", PDF, "news", News))
	before := s.Store("", SmallTree(PloneTree, "news", News))
	s.Store("", SmallTree(PloneTree, "news", Free+1), Item(Free+1))
	rows, l := s.Removed("/Plone/news")
	require.Len(t, rows, 4)
	require.Equal(t, []string{"/Plone/news/a.pdf was only moved then, and removed later; ls / --deleted lists its " +
		"last state"}, l.Warnings)
	o, err := readHistory(t.Context(), s.Ask("/Plone/news"))
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(o.Warnings), "--at "+before.String())
}

func TestALostChainIsNotTakenForAPrunedOne(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree))
	s.BackupAll()
	first := s.Increments()[0].File
	s.Pack()
	s.Remove(first)
	_, l := s.Removed("/")
	require.ErrorContains(t, l.Err(), first)
}

func TestObjectsInPlainValuesAndUnderLongKeysAreNotHidden(t *testing.T) {
	s, long := NewSite(t), strings.Repeat("x", 2000)
	s.Store("", SmallTree(NewsTree, "plain", Dict{"a", PDF}, long, Page))
	require.Len(t, s.List("/Plone/news").Items, 2)
	require.Equal(t, Page, s.List("/Plone/news/"+long).OID)
	_, d, err := s.Dump("/Plone/news", "")
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(d.Warnings), "/Plone/news/plain is left out")
}

func TestARecordWithTooManyEntriesIsLeftOut(t *testing.T) {
	s, batch := NewSite(t), "("+strings.Repeat("N", 1000)+"u"
	s.Store("", Item(Page, "a", Raw("}"+strings.Repeat(batch, 525))))
	l := s.List("/Plone/news")
	require.Len(t, l.Items, 2)
	require.ErrorContains(t, l.Err(), "more than 524288 keys and values")
}

func TestLongWalksReportProgress(t *testing.T) {
	s, calls := NewSite(t), 0
	var entries []any
	var records []fixtures.Record
	for i := range 4100 {
		entries, records = append(entries, i, Free+OID(i)), append(records, Item(Free+OID(i)))
	}
	s.Store("", append(records, SmallTree(NewsTree, entries...))...)
	r := s.Ask("/", func(r *browse.Request) { r.Count = func(_, _ int64) { calls++ } })
	for i, ask := range []func(){
		func() { diskusage.Measure(t.Context(), r, diskusage.ByClass, 1) },
		func() { browse.Referrers(t.Context(), r) },
		func() { inventory.Removed(t.Context(), r, nil) },
		func() { dump.Write(t.Context(), r, dump.Options{Output: s.Out}) },
	} {
		calls = 0
		ask()
		require.Positive(t, calls, i)
	}
}
