package browse

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

func TestHistoryCrossesPacksAndSaysWhatItLacks(t *testing.T) {
	s := newSite(t)
	s.commit("titler", document("Second"))
	s.backup()
	s.pack()
	s.commit("", item(pdf))
	s.backup()
	s.pack()
	writer := s.commit("writer", item(pageText, "value", "two"))
	s.backup()
	s.commit("unseen", document("Third"))
	s.commit("late", document("Fourth"))
	packed := s.commit("", item(pdf))
	s.pack()
	s.commit("idle", document("Fourth"))
	history := func(change ...func(*Request)) (rows []string, o Object) {
		o, err := History(t.Context(), s.ask("/Plone/news/page", change...))
		require.NoError(t, cmp.Or(err, o.Err()))
		for _, r := range o.Revisions {
			rows = append(rows, fmt.Sprintf("%s %s %s %t", r.User, r.Kind, r.Changed, r.IsAfterGap))
		}
		return rows, o
	}
	all, o := history()
	require.Equal(t, []string{"idle changed [] false", "late changed [title] true", "writer changed [text] false",
		"titler changed [title] false", "creator created [] false"}, all)
	require.Equal(t, packed, o.Revisions[1].At)
	for _, r := range o.Revisions {
		require.Equal(t, r.TID, s.list("/Plone/news/page", at(r.At)).Items[0].LastChange.TID)
	}
	rows, _ := history(at(writer))
	require.Equal(t, all[2:], rows)
	rows, _ = history(since(writer))
	require.Equal(t, all[:2], rows)
	require.Equal(t, 1, s.chains)
	rows, o = history(onlyFile)
	require.Equal(t, []string{all[0], "late unknown [] true"}, rows)
	require.Contains(t, fmt.Sprint(o.Warnings), "are not known")
}

func TestValuesAreReadableAndBounded(t *testing.T) {
	s := newSite(t)
	doubling := raw("K\x01" + strings.Repeat("2\x86", 100)) // 2^100 numbers
	for value, want := range map[any]string{
		raw("](K\x01\x88NG?\xf8\x00\x00\x00\x00\x00\x00e"):                    "[1, True, None, 1.5]",
		raw("\x8a\x09\x00\x00\x00\x00\x00\x00\x00\x00\xff"):                   `int("-18446744073709551616")`,
		raw("cdatetime\ndatetime\nC\x0a\x07\xe8\x03\x01\x0a\x1e\x05abc\x85R"): "2024-03-01 10:30:05",
		raw("cos\nsystem\nU\x04true\x85R"):                                    `system("true")`,
		raw("]q\x05h\x05a"):                                                   "[...]",
		"\x1b[2J\n":                                                           `"\x1b[2J\n"`,
		strings.Repeat("x", 2048):                                             `xx"... (2.0 KiB)`,
		pdf:                                                                   "<oid 0x8 site.Item>",
		doubling:                                                              "...)",
	} {
		s.commit("", item(page, "a", value))
		o, err := Show(t.Context(), s.ask("/Plone/news/page"))
		require.NoError(t, cmp.Or(err, o.Err()))
		require.True(t, strings.HasSuffix(o.Attributes[0].Value, want), o.Attributes)
		require.Less(t, len(o.Attributes[0].Value), 3000)
		o, err = History(t.Context(), s.ask("/Plone/news/page"))
		require.NoError(t, err)
		require.Contains(t, o.Revisions[0].Changed, "a")
	}
}

func TestReferrersHaveTheirPlaces(t *testing.T) {
	s := newSite(t)
	s.commit("", item(plone, "_tree", ploneTree, "catalog", free), smallTree(free, 7, pdf), item(free+1, "to", pdf))
	o, err := Referrers(t.Context(), s.ask("", byOID(pdf)))
	require.NoError(t, cmp.Or(err, o.Err()))
	require.Equal(t, "[a part of /Plone/news a part of /Plone no longer in use]", fmt.Sprint(o.Referrers))
	require.Equal(t, "[/ / /Plone /Plone/news /Plone/news/a.pdf]", fmt.Sprint(o.Way))
	s.commit("", item(pdf))
	o, err = Referrers(t.Context(), s.ask("", byOID(pdfBlob)))
	require.NoError(t, err)
	require.Equal(t, "no longer in use, and was in /Plone/news/a.pdf", o.Place.String())
}

func TestWhatCannotBeReadGivesAPartialAnswerThatSaysSo(t *testing.T) {
	defer func(was int64) { maxExpanded = was }(maxExpanded)
	maxExpanded = 17 << 20
	for reason, bad := range map[string]struct {
		fixtures.Record
		code int
	}{
		"truncated":               {fixtures.Record{OID: free, Data: item(free, "a", "b").Data[:20]}, 4},
		"encrypted":               {fixtures.Record{OID: free, Data: []byte(".e secret")}, 1},
		"is missing":              {item(free + 1), 4},
		"expands to more than 17": {compressed(item(free, "a", strings.Repeat("x", 18<<20))), 1},
	} {
		s := newSite(t)
		s.commit("", smallTree(newsTree, "bad", free, "page", page), bad.Record)
		l := s.list("/Plone/news")
		require.Equal(t, "First", l.Items[1].Title)
		files, _, dumped := s.dump("/Plone/news", "")
		require.Equal(t, map[string]string{"out/page.html": "<p>one</p>"}, files)
		u, err := Measure(t.Context(), s.ask("/"), ByClass, 9)
		require.NoError(t, err)
		require.Nil(t, u.Freed)
		o, err := Referrers(t.Context(), s.ask("/Plone"))
		require.NoError(t, err)
		_, removed := s.removed("/")
		for _, err := range []error{l.Err(), dumped, u.Err(), o.Err(), removed.Err()} {
			require.ErrorContains(t, err, reason)
			require.Equal(t, bad.code, fault.ExitCode(err), err)
		}
		places, err := Places(t.Context(), s.ask(""), Damage{OIDs: []oid{free, pageText}})
		require.NoError(t, err)
		require.Equal(t, "[a part of /Plone/news/page /Plone/news/bad]", fmt.Sprint(places))
	}
}

// Any record may refer to any other, in any of the known shapes.
func TestNoGraphMakesAQuestionPanicOrLoop(t *testing.T) {
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	names := strings.Fields("_tree data _objects __parent__ _blob _raw_holder value size content_type next blocks " +
		"blocks_layout id a b _at_uid __annotations__ Application")
	var value func(depth int) any
	value = func(depth int) any {
		var items []any
		for i := random.IntN(5); depth < 2 && i > 0; i-- {
			items = append(items, names[random.IntN(len(names))], value(depth+1))
		}
		to := oid(random.IntN(int(free) + 1))
		shapes := []any{dict(items), dict(items), tuple{tuple(items)}, tuple{tuple{to, "m", to + 1}, to}, to, to,
			to, nil, 1, "a"}
		return shapes[random.IntN(min(len(shapes), 5+9*depth))]
	}
	for range testkit.Size(5, 300) {
		s, ctx := newSite(t), t.Context()
		for range 6 {
			s.commit("", object(oid(random.IntN(int(free))), "site\nAny", value(0)))
		}
		r := s.ask("", onlyFile)
		for id := range free {
			r.OID = &id
			List(ctx, r, func(*Answer, []Item) error { return nil })
			Removed(ctx, r, nil)
			Find(ctx, r, Query{text: "a"}, func(*Answer, []Match) error { return nil })
			Show(ctx, r)
			History(ctx, r)
			Referrers(ctx, r)
			Dump(ctx, r, DumpOptions{Output: s.out})
			if u, err := Measure(ctx, r, ByPath, 3); err == nil && id == 0 {
				require.Equal(t, s.G.Size(), u.Total.Size-u.Total.Blobs)
			}
		}
	}
}
