package browse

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
)

func TestAnItemChangesWithItsParts(t *testing.T) {
	s := newSite(t)
	edit := s.commit(" editor", item(pageText, "value", "<p>longer</p>"))
	var rows []string
	for _, i := range slices.Concat(s.list("/Plone/news").Items, s.list("/Plone/news/page", at(edit-1)).Items) {
		rows = append(rows, fmt.Sprintf("%s %s %q %d %s", i.Name, i.Type, i.Title, *i.Size, i.LastChange.User))
	}
	require.Equal(t, []string{fmt.Sprintf(`a.pdf File "" %d creator`, len(s.pdfText())),
		`page Document "First" 13 editor`, `page Document "First" 10 creator`}, rows)
}

func TestTheLiveFileIsUsedWhenItHasTheMoment(t *testing.T) {
	s := newSite(t)
	first := s.G.LastTID()
	second := s.commit("", document("Second"))
	third := s.commit("", document("Third"))
	s.backup()
	require.NoError(t, s.G.Pack(second))
	s.backup()
	unsaved := s.commit("", document("Unsaved"))
	for tid, want := range map[filestorage.TID]string{first: "First 1", second: "Second 0", third: "Third 0",
		unsaved: "Unsaved 0"} {
		title := s.list("/Plone/news/page", at(tid)).Items[0].Title
		require.Equal(t, want, fmt.Sprint(title, " ", s.chains))
	}
}

func TestARolledBackFileDoesNotHaveTheLostMoments(t *testing.T) {
	s := newSite(t)
	older := filepath.Join(s.out, "Data.fs")
	require.NoError(t, os.WriteFile(older, s.Bytes(), 0o600))
	lost := s.commit("", document("Lost"))
	s.backup()
	require.Equal(t, "Lost", s.list("/Plone/news/page", at(lost+5),
		func(r *Request) { r.Data = older }).Items[0].Title)
}

func TestNoIndexFileChangesAnAnswer(t *testing.T) {
	s := newSite(t)
	var filler []fixtures.Record // they hide the other objects from the checks of an index file
	for i := range oid(2000) {
		filler = append(filler, item(free+i))
	}
	s.commit("", filler...)
	f, closer, err := filestorage.Open(s.G.Path())
	require.NoError(t, err)
	defer closer.Close()
	var good, lacking, wrong filestorage.Index
	saved := s.G.Size()
	require.NoError(t, f.ExtendIndex(t.Context(), &good, filestorage.MagicSize, saved))
	for id, pos := range good.All() {
		if wrong.Set(id, pos+1); id != news {
			lacking.Set(id, pos)
			wrong.Set(id, pos)
		}
	}
	edit := s.commit("", document("Second"))
	now, before := s.list("/Plone/news"), s.list("/Plone/news", at(edit-1))
	space, err := Measure(t.Context(), s.ask("/"), ByClass, 9)
	require.NoError(t, err)
	for _, index := range []*filestorage.Index{&good, &lacking, &wrong} {
		require.NoError(t, filestorage.SaveIndex(s.G.Path()+".index", index, saved))
		_, _, err := f.LoadIndex(s.G.Path() + ".index")
		require.NoError(t, err)
		again, err := Measure(t.Context(), s.ask("/"), ByClass, 9)
		require.NoError(t, err)
		require.Equal(t, space, again)
		require.Equal(t, now, s.list("/Plone/news"))
		require.Equal(t, before, s.list("/Plone/news", at(edit-1)))
	}
}

func (s *site) removed(path string, change ...func(*Request)) (rows []string, l Listing) {
	l, err := Removed(s.T.Context(), s.ask(path, change...), nil)
	require.NoError(s.T, err)
	for _, r := range l.Removed {
		rows = append(rows, fmt.Sprintf("%s by %q moved %t", r.Path, r.By.User, r.IsMoved))
	}
	return rows, l
}

func TestRemovalsAreListedAcrossPacks(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(ploneTree, "gap", free, "news", news, "old", free+1), item(free), item(free+1))
	s.commit("first", smallTree(newsTree, "a.pdf", pdf))
	s.commit("mover", smallTree(newsTree),
		smallTree(ploneTree, "a.pdf", pdf, "gap", free, "new", free+1, "news", news))
	s.backup()
	packed := s.commit("unseen", smallTree(ploneTree, "a.pdf", pdf, "new", free+1, "news", news),
		fixtures.Record{OID: page})
	s.pack()
	s.commit("", smallTree(newsTree, "inner", free+2), item(free+2))
	// A new object gets the oid of the page.
	s.commit("last", smallTree(ploneTree, "a.pdf", pdf, "new", free+1, "z", page), item(page, "_plone.uuid", "z"))
	rows, l := s.removed("/")
	require.Equal(t, []string{`/Plone/news by "last" moved false`, `/Plone/gap by "" moved false`,
		`/Plone/news/a.pdf by "mover" moved true`, `/Plone/news/page by "first" moved false`}, rows)
	require.Equal(t, 1, s.chains)
	require.NoError(t, l.Err())
	require.Contains(t, fmt.Sprint(l.Warnings), "no backup here has the changes between")

	inNews, _ := s.removed("/Plone/news")
	require.Equal(t, []string{rows[0], rows[2], rows[3]}, inNews)
	recent, l := s.removed("/", since(packed))
	require.Equal(t, rows[:1], recent)
	require.Zero(t, s.chains+len(l.Warnings))
	_, l = s.removed("/", onlyFile)
	require.Equal(t, packed, l.Since)
	recent, l = s.removed("/", func(r *Request) { r.Scratch += "/missing" })
	require.Equal(t, rows[:1], recent)
	require.ErrorContains(t, l.Err(), "scratch")
}

func TestARemovalIsFoundThroughEachContainerOfItsFolder(t *testing.T) {
	const first, second, shared, unnamed, gone = free, free + 1, free + 2, free + 3, free + 4
	s := newSite(t)
	s.commit("", mapping(0, "first", first, "second", second), mapping(first, "shared", shared),
		mapping(second, "shared", shared), mapping(shared, nil, unnamed), mapping(unnamed, "gone", gone), item(gone))
	s.pack()
	s.commit("remover", mapping(unnamed))
	for _, path := range []string{"/first", "/second"} {
		rows, _ := s.removed(path, onlyFile)
		want := fmt.Sprintf(`%s/shared/oid-%x/gone by "remover" moved false`, path, uint64(unnamed))
		require.Equal(t, []string{want}, rows)
	}
}

func TestAFileThatHasLostItsEndSaysSo(t *testing.T) {
	s := newSite(t)
	cut := s.Bytes()
	s.commit("", document("Saved"))
	s.backup()
	s.commit("", document("Unsaved"))
	latest := func(r *Request) { r.IsExact = true }
	require.Equal(t, "Saved", s.list("/Plone/news/page", latest).Items[0].Title)
	require.Zero(t, s.chains)
	require.NoError(t, os.WriteFile(s.G.Path(), cut, 0o600))
	require.ErrorContains(t, new(s.list("/")).Err(), "the last transaction of the backups")
	require.Equal(t, "Saved", s.list("/Plone/news/page", latest).Items[0].Title)
	require.NoError(t, os.WriteFile(s.G.Path(), append(cut, make([]byte, 100)...), 0o600))
	torn := s.list("/", onlyFile)
	require.ErrorIs(t, torn.Err(), fault.Corrupt)
	require.NoError(t, new(s.list("/", onlyFile, latest, func(r *Request) { r.At.TID = torn.LastTID })).Err())
}

func TestAPathThatHasChangedHandsHidesNothing(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree, "a.pdf", pdf, "page", page, tuple{1}, free), item(free))
	s.commit("mover", smallTree(newsTree), smallTree(ploneTree, "a.pdf", pdf, "news", news))
	before := s.commit("", smallTree(ploneTree, "news", news))
	s.commit("", smallTree(ploneTree, "news", free+1), item(free+1))
	rows, l := s.removed("/Plone/news")
	require.Len(t, rows, 4)
	require.Equal(t, []string{"/Plone/news/a.pdf was only moved then, and removed later; ls / --deleted lists its " +
		"last state"}, l.Warnings)
	o, err := History(t.Context(), s.ask("/Plone/news"))
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(o.Warnings), "--at "+before.String())
}

func TestALostChainIsNotTakenForAPrunedOne(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree))
	s.backup()
	first := s.Increments()[0].File
	s.pack()
	s.Remove(first)
	_, l := s.removed("/")
	require.ErrorContains(t, l.Err(), first)
}

func TestObjectsInPlainValuesAndUnderLongKeysAreNotHidden(t *testing.T) {
	s, long := newSite(t), strings.Repeat("x", 2000)
	s.commit("", smallTree(newsTree, "plain", dict{"a", pdf}, long, page))
	require.Len(t, s.list("/Plone/news").Items, 2)
	require.Equal(t, page, s.list("/Plone/news/"+long).OID)
	_, d, err := s.dump("/Plone/news", "")
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(d.Warnings), "/Plone/news/plain is left out")
}

func TestARecordWithTooManyEntriesIsLeftOut(t *testing.T) {
	s, batch := newSite(t), "("+strings.Repeat("N", 1000)+"u"
	s.commit("", item(page, "a", raw("}"+strings.Repeat(batch, 525))))
	l := s.list("/Plone/news")
	require.Len(t, l.Items, 2)
	require.ErrorContains(t, l.Err(), "more than 524288 keys and values")
}

func TestLongWalksReportProgress(t *testing.T) {
	s, calls := newSite(t), 0
	var entries []any
	var records []fixtures.Record
	for i := range 4100 {
		entries, records = append(entries, i, free+oid(i)), append(records, item(free+oid(i)))
	}
	s.commit("", append(records, smallTree(newsTree, entries...))...)
	r := s.ask("/", func(r *Request) { r.Count = func(_, _ int64) { calls++ } })
	for i, ask := range []func(){
		func() { Measure(t.Context(), r, ByClass, 1) }, func() { Referrers(t.Context(), r) },
		func() { Removed(t.Context(), r, nil) }, func() { Dump(t.Context(), r, DumpOptions{Output: s.out}) },
	} {
		calls = 0
		ask()
		require.Positive(t, calls, i)
	}
}
