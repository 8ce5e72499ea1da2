package search_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor/search"
	"zodbrepl/restore/restoretest"
)

// site is a database with a repository that counts what is read.
type site struct {
	*restoretest.Vault
	searcher *search.Searcher
	tids     []filestorage.TID // of all commits, the newest first
	opened   atomic.Int64      // increments
	bytes    atomic.Int64      // of them
	hang     chan struct{}     // opening one waits for it, unless it is nil
}

func newSite(t *testing.T) *site {
	return &site{Vault: restoretest.NewVault(t), searcher: &search.Searcher{}}
}

type countingPlace struct {
	backend.Place
	*site
}

func (p countingPlace) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := p.Place.Open(ctx, name)
	if err != nil || !strings.Contains(name, "fs") {
		return r, err
	}
	if p.opened.Add(1); p.hang != nil {
		<-p.hang // as a system call does, whatever becomes of ctx
	}
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(r, p), r}, nil
}

func (p countingPlace) Write(b []byte) (int, error) {
	p.bytes.Add(int64(len(b)))
	return len(b), nil
}

// commit replaces the root, so a pack leaves only the last transaction.
func (s *site) commit(user, description string, size int) filestorage.TID {
	s.Tick()
	tid, err := s.G.Commit(user, description, fixtures.Record{Data: make([]byte, size)})
	require.NoError(s.T, err)
	s.tids = slices.Insert(s.tids, 0, tid)
	return tid
}

func (s *site) edit(n int) {
	for range n {
		s.commit("editor", fmt.Sprintf("/Plone/page-%d/edit", len(s.tids)), 10)
	}
}

func (s *site) try(f search.Form) (search.Result, error) {
	return s.searcher.Search(s.T.Context(), "main", func(context.Context) (search.Repository, error) {
		return search.Repository{Place: countingPlace{s.Repo, s}}, nil
	}, f.Clean())
}

// all follows a search to its end. The ranges of its calls must adjoin.
func (s *site) all(f search.Form) (tids []filestorage.TID, results []search.Result) {
	s.T.Helper()
	var lower filestorage.TID
	for next := &f; next != nil; {
		r, err := s.try(*next)
		require.NoError(s.T, err)
		require.NoError(s.T, r.Err)
		require.LessOrEqual(s.T, len(r.Rows), 50)
		require.Less(s.T, len(results), 1000, "it does not end")
		for _, row := range r.Rows {
			require.True(s.T, r.Searched.From <= row.TID && row.TID <= r.Searched.To)
			tids = append(tids, row.TID)
		}
		if r.Searched.From != 0 {
			require.True(s.T, lower == 0 || r.Searched.To == lower-1)
			lower = r.Searched.From
		}
		next, results = r.Next, append(results, r)
	}
	return tids, results
}

func TestEachTransactionIsFoundOnceOverPacksAndTheJournal(t *testing.T) {
	s := newSite(t)
	s.edit(70)
	s.Backup()
	s.edit(5)
	s.Backup()
	require.NoError(t, s.G.Pack(s.tids[0]))
	s.edit(3)
	s.Backup()
	s.edit(60)
	s.Backup(restoretest.AsFull)
	s.edit(2)
	s.Backup()
	stored := slices.Clone(s.tids)
	s.edit(2)
	journal, _, ok := restoretest.WriteJournal(t, s.Repo, s.G.Path(), "", s.Repo)
	require.True(t, ok)
	before := restoretest.Tree(t, string(s.Repo))
	for _, budget := range []int64{0, 2 << 20} {
		s.searcher = search.WithBudget(budget)
		found, results := s.all(search.Form{})
		require.Equal(t, s.tids, found)
		for _, r := range results {
			require.Empty(t, r.Holes)
			for _, row := range r.Rows {
				require.Equal(t, row.TID != s.tids[len(s.tids)-1], row.Before.Recoverable())
			}
		}
	}
	require.Equal(t, before, restoretest.Tree(t, string(s.Repo)))

	s.Remove(journal)
	require.NoError(t, os.RemoveAll(filepath.Join(string(s.Repo), "log")))
	s.searcher = &search.Searcher{}
	found, _ := s.all(search.Form{})
	require.Equal(t, stored, found, "as repozo has written it")
	s.opened.Store(0)
	found, _ = s.all(search.Form{From: stored[1].String()})
	require.Equal(t, stored[:2], found)
	require.EqualValues(t, 3, s.opened.Load(), "the newest chain is examined, and its delta searched")
}

func TestTheFieldsOfTheForm(t *testing.T) {
	s := newSite(t)
	edit := s.commit("Plone Zoë", "/Plone/news/grüße heute/edit/__call__", 1)
	below := s.commit(" admin", "/Plone/fc-delete/__call__", 1)
	parent := s.commit(" admin", "/Plone/news/delete_confirmation", 1)
	other := s.commit("Plone bob", "/Plone/events/manage_delObjects\nnote \xff", 1)
	s.Backup()
	type tids = []filestorage.TID
	for _, c := range []struct {
		search.Form
		want tids
	}{
		{search.Form{User: " ZOË "}, tids{edit}},
		{search.Form{User: "Zoe\u0308"}, tids{edit}},
		{search.Form{Path: "NOTE"}, tids{other}},
		{search.Form{Path: "/plone/news/"}, tids{parent, below, edit}},
		{search.Form{Path: "/Plone/news/grüße heute"}, tids{parent, below, edit}},
		{search.Form{Path: "gr%C3%BC%C3%9Fe%20heute"}, tids{edit}},
		{search.Form{Path: "https://u:secret@example.com/Plone/news?x=1"}, tids{parent, below, edit}},
		{search.Form{Path: "https://www.example.org/events/party"}, tids{other, below}},
		{search.Form{Path: "www.example.org/events/party"}, tids{other, below}},
		{search.Form{Path: "events/party"}, tids{other, below}},
		{search.Form{Path: "https://example.org/++api++/news/gr%C3%BC%C3%9Fe%20heute"}, tids{parent, below, edit}},
		{search.Form{Path: "https://example.org/news/grüße heute/view"}, tids{parent, below, edit}},
		{search.Form{Path: "/news/grüße heute/@@download/file/a.pdf"}, tids{parent, below, edit}},
		{search.Form{Path: "/eventsx/party"}, tids{below}},
		{search.Form{Path: "/Plone/newsletter"}, tids{below}},
		{search.Form{Path: "/Plone/news", User: "admin"}, tids{parent, below}},
		{search.Form{Path: "100%"}, nil},
		{search.Form{From: "2024-03-01 10:02", To: "2024-03-01 10:03"}, tids{parent, below}},
		{search.Form{From: "2024-03-01 10:02", To: "10:02"}, tids{below}},
		{search.Form{To: "2024-03-01T11:01+01:00"}, tids{edit}},
		{search.Form{From: parent.String(), To: parent.String()}, tids{parent}},
		{search.Form{From: "2025-01-01"}, nil},
	} {
		found, _ := s.all(c.Form)
		require.Equal(t, c.want, found, "%+v", c.Form)
	}
	for field, f := range map[string]search.Form{"From": {From: "2024-03-02", To: "2024-03-01"}, "To": {To: "soon"},
		"older": {Older: "x"}} {
		_, err := s.try(f)
		var bad *search.FieldError
		require.ErrorAs(t, err, &bad)
		require.Equal(t, field, bad.Field)
		require.ErrorIs(t, err, fault.Usage)
	}
}

// The descriptions are those of Plone 6.2 and plone.rest 6.0.
func TestWhatADescriptionShows(t *testing.T) {
	for description, want := range map[string]search.Request{
		"/Plone/news/delete_confirmation":              {Action: search.Deletes, Path: "/Plone/news"},
		"/Plone/a/b/object_delete/__call__":            {Action: search.Deletes, Path: "/Plone/a/b"},
		"/Plone/a/b/DELETE":                            {Action: search.Deletes, Path: "/Plone/a/b"},
		"/Plone/a/b/DELETE_application_json_":          {Action: search.Deletes, Path: "/Plone/a/b"},
		"/Plone/a/DELETE_application_json_@lock":       {Action: search.Changes, Path: "/Plone/a"},
		"/Plone/a/fc-delete/__call__":                  {Action: search.DeletesBelow, Path: "/Plone/a"},
		"/Plone/a/@@fc-delete":                         {Action: search.DeletesBelow, Path: "/Plone/a"},
		"/manage_delObjects":                           {Action: search.DeletesBelow, Path: ""},
		"/Plone/a/b/edit/__call__":                     {Action: search.Changes, Path: "/Plone/a/b"},
		"/Plone/a/Document":                            {Action: search.Changes, Path: "/Plone/a"},
		"/Plone/a/content_status_modify\nChanged /x/y": {Action: search.Changes, Path: "/Plone/a"},
		"/Plone/DELETE/x/++widget++a/b/up":             {Action: search.Changes, Path: "/Plone/DELETE/x"},
		"initial database creation":                    {},
		"/":                                            {},
		"/__call__":                                    {},
	} {
		require.Equal(t, want, search.RequestOf(description), description)
	}
}

func TestWhatWasNotReadIsStated(t *testing.T) {
	s := newSite(t)
	s.edit(2)
	s.Backup()
	s.edit(2)
	s.Backup()
	s.edit(3)
	require.NoError(t, s.G.Pack(s.tids[1]))
	require.NoError(t, os.Remove(s.G.Path()+".old")) // else the backup takes the transactions from there
	s.Backup(restoretest.Replaced)
	s.edit(1)
	s.Backup()
	incs := s.Increments()
	restoretest.Overwrite(t, filepath.Join(string(s.Repo), incs[1].File), 30, []byte("damage"))
	s.Remove(incs[3].File)
	found, results := s.all(search.Form{})
	require.Equal(t, []filestorage.TID{s.tids[1], s.tids[2], s.tids[6], s.tids[7]}, found)
	r := results[0]
	require.ErrorIs(t, r.Hidden, fault.Gap)
	require.Equal(t, catalog.Gap, r.Rows[1].Before, "the pack has removed that state")
	require.Len(t, r.Holes, 2)
	require.Equal(t, search.Hole{Range: catalog.Range{From: s.tids[4] + 1, To: s.tids[2] - 1}}, r.Holes[0])
	require.Equal(t, catalog.Range{From: s.tids[5], To: s.tids[4]}, r.Holes[1].Range)
	require.ErrorIs(t, r.Holes[1].Err, fault.Corrupt)

	require.NoError(t, os.RemoveAll(string(s.Repo)))
	r, err := s.try(search.Form{})
	require.NoError(t, err)
	require.Error(t, r.Err)
	require.Zero(t, r.Searched)
	require.NotNil(t, r.Next)
}

func TestALargeBackupIsReadOnceOverSeveralCalls(t *testing.T) {
	s := newSite(t)
	s.edit(1)
	s.Backup(restoretest.Uncompressed)
	for range 20 {
		s.commit("importer", "/Plone/import", 1<<20)
	}
	s.Backup(restoretest.Uncompressed, restoretest.AsFull)
	s.searcher = search.WithBudget(2 << 20)
	r, err := s.try(search.Form{})
	require.NoError(t, err)
	require.Empty(t, r.Rows)
	require.Less(t, s.bytes.Load(), int64(14<<20), "with what is read ahead")
	require.Less(t, r.Reading.Done, r.Reading.Size)
	found, results := s.all(*r.Next)
	require.Equal(t, s.tids, found)
	require.Greater(t, len(results), 2)
	require.EqualValues(t, 2, s.opened.Load())

	found, _ = s.all(*r.Reading.Skip)
	require.Equal(t, s.tids[20:], found)
	found, _ = s.all(*r.Next)
	require.Equal(t, s.tids, found, "a search that has ended begins again at its position")
	s.bytes.Store(0)
	found, _ = s.all(search.Form{To: s.tids[19].String()})
	require.Equal(t, s.tids[19:], found)
	require.Less(t, s.bytes.Load(), int64(14<<20), "later transactions are not read")
}

func TestARepositoryThatHangsKeepsOneSearch(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		s := newSite(t)
		s.edit(2)
		s.Backup(restoretest.Uncompressed)
		s.hang = make(chan struct{})
		r, err := s.try(search.Form{})
		require.NoError(t, err)
		require.True(t, r.Unresponsive)
		require.Empty(t, r.Rows)
		require.Greater(t, r.Searched.From, s.tids[0])
		errs := make(chan error)
		for range 3 {
			go func() {
				_, err := s.try(search.Form{User: "editor"})
				errs <- err
			}()
		}
		for range 3 {
			require.ErrorIs(t, <-errs, search.ErrBusy)
		}
		require.EqualValues(t, 1, s.opened.Load())
		close(s.hang)
		found, _ := s.all(*r.Next)
		require.Equal(t, s.tids, found)
	})
}

// The bubble fails if the goroutine of the search stays.
func TestAPausedSearchEndsAndANewOneSeesNewBackups(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		s := newSite(t)
		for range 3 {
			s.edit(1)
			s.Backup(restoretest.Uncompressed)
		}
		s.searcher = search.WithBudget(1)
		for range 2 {
			s.edit(1)
			s.Backup(restoretest.Uncompressed)
			r, err := s.try(search.Form{})
			require.NoError(t, err)
			require.Equal(t, s.tids[0], r.Last)
			require.NotNil(t, r.Next)
		}
		opened := s.opened.Load()
		time.Sleep(time.Hour)
		synctest.Wait()
		require.Equal(t, opened, s.opened.Load(), "it reads only while somebody waits")
	})
}
