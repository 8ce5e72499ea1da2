package browse_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
)

func readHistory(ctx context.Context, r browse.Request) (itemhistory.Result, error) {
	return itemhistory.Read(ctx, r, itemhistory.Options{})
}

func TestValuesAreReadableAndBounded(t *testing.T) {
	s := NewSite(t)
	doubling := Raw("K\x01" + strings.Repeat("2\x86", 100)) // 2^100 numbers
	for value, want := range map[any]string{
		Raw("](K\x01\x88NG?\xf8\x00\x00\x00\x00\x00\x00e"):                    "[1, True, None, 1.5]",
		Raw("\x8a\x09\x00\x00\x00\x00\x00\x00\x00\x00\xff"):                   `int("-18446744073709551616")`,
		Raw("cdatetime\ndatetime\nC\x0a\x07\xe8\x03\x01\x0a\x1e\x05abc\x85R"): "2024-03-01 10:30:05",
		Raw("cos\nsystem\nU\x04true\x85R"):                                    `system("true")`,
		Raw("]q\x05h\x05a"):                                                   "[...]",
		"\x1b[2J\n":                                                           `"\x1b[2J\n"`,
		strings.Repeat("x", 2048):                                             `xx"... (2.0 KiB)`,
		PDF:                                                                   "<oid 0x8 site.Item>",
		doubling:                                                              "...)",
	} {
		s.Store("", Item(Page, "a", value))
		o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
		require.NoError(t, cmp.Or(err, o.Err()))
		require.True(t, strings.HasSuffix(o.Attributes[0].Value, want), o.Attributes)
		require.Less(t, len(o.Attributes[0].Value), 3000)
		h, err := readHistory(t.Context(), s.Ask("/Plone/news/page"))
		require.NoError(t, err)
		require.Contains(t, h.Revisions[0].Changed, "a")
	}
}

func TestReferrersHaveTheirPlaces(t *testing.T) {
	s := NewSite(t)
	s.Store("", Item(Plone, "_tree", PloneTree, "catalog", Free), SmallTree(Free, 7, PDF), Item(Free+1, "to", PDF))
	o, err := browse.Referrers(t.Context(), s.Ask("", ByOID(PDF)))
	require.NoError(t, cmp.Or(err, o.Err()))
	require.Equal(t, "[a part of /Plone/news a part of /Plone no longer in use]", fmt.Sprint(o.Referrers))
	require.Equal(t, "[/ / /Plone /Plone/news /Plone/news/a.pdf]", fmt.Sprint(o.Way))
	s.Store("", Item(PDF))
	o, err = browse.Referrers(t.Context(), s.Ask("", ByOID(PDFBlob)))
	require.NoError(t, err)
	require.Equal(t, "no longer in use, and was in /Plone/news/a.pdf", o.Place.String())
}

func TestWhatCannotBeReadGivesAPartialAnswerThatSaysSo(t *testing.T) {
	defer func(was int64) { *browse.ExpansionLimit = was }(*browse.ExpansionLimit)
	*browse.ExpansionLimit = 17 << 20
	for reason, bad := range map[string]struct {
		fixtures.Record
		code int
	}{
		"truncated":               {fixtures.Record{OID: Free, Data: Item(Free, "a", "b").Data[:20]}, 4},
		"encrypted":               {fixtures.Record{OID: Free, Data: []byte(".e secret")}, 1},
		"is missing":              {Item(Free + 1), 4},
		"expands to more than 17": {Compressed(Item(Free, "a", strings.Repeat("x", 18<<20))), 1},
	} {
		s := NewSite(t)
		s.Store("", SmallTree(NewsTree, "bad", Free, "page", Page), bad.Record)
		l := s.List("/Plone/news")
		require.Equal(t, "First", l.Items[1].Title)
		files, _, dumped := s.Dump("/Plone/news", "")
		require.Equal(t, map[string]string{"out/page.html": "<p>one</p>"}, files)
		u, err := diskusage.Measure(t.Context(), s.Ask("/"), diskusage.ByClass, 9)
		require.NoError(t, err)
		require.Nil(t, u.Freed)
		o, err := browse.Referrers(t.Context(), s.Ask("/Plone"))
		require.NoError(t, err)
		_, removed := s.Removed("/")
		for _, err := range []error{l.Err(), dumped, u.Err(), o.Err(), removed.Err()} {
			require.ErrorContains(t, err, reason)
			require.Equal(t, bad.code, fault.ExitCode(err), err)
		}
		places, err := browse.Places(t.Context(), s.Ask(""), browse.Damage{OIDs: []OID{Free, PageText}})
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
		to := OID(random.IntN(int(Free) + 1))
		shapes := []any{Dict(items), Dict(items), Tuple{Tuple(items)}, Tuple{Tuple{to, "m", to + 1}, to}, to, to,
			to, nil, 1, "a"}
		return shapes[random.IntN(min(len(shapes), 5+9*depth))]
	}
	query, ok := inventory.NewQuery("a")
	require.True(t, ok)
	for range testkit.Size(5, 300) {
		s, ctx := NewSite(t), t.Context()
		for range 6 {
			s.Store("", Object(OID(random.IntN(int(Free))), "site\nAny", value(0)))
		}
		r := s.Ask("", OnlyFile)
		for id := range Free {
			r.OID = &id
			browse.List(ctx, r, func(*browse.Answer, []browse.Item) error { return nil })
			inventory.Removed(ctx, r, nil)
			inventory.Find(ctx, r, query, func(*browse.Answer, []inventory.Match) error { return nil })
			browse.Show(ctx, r)
			readHistory(ctx, r)
			browse.Referrers(ctx, r)
			dump.Write(ctx, r, dump.Options{Output: s.Out})
			if u, err := diskusage.Measure(ctx, r, diskusage.ByPath, 3); err == nil && id == 0 {
				require.Equal(t, s.G.Size(), u.Total.Size-u.Total.Blobs)
			}
		}
	}
}
