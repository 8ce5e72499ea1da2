package classes_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/classes"
)

// global returns the opcode of a class, which has a line feed after its module.
func global(class string) Raw { return Raw("c" + class + "\n") }

// referenceAs returns the opcodes of a reference that states a class.
func referenceAs(to OID, class Raw) Raw {
	return Raw(binary.BigEndian.AppendUint64([]byte("C\x08"), uint64(to))) + class + "\x86Q"
}

const (
	formClass   = "addon.content\nForm"
	markerClass = "addon.interfaces\nIMarker"
)

var marked = global("zope.interface.declarations\nProvides") + global("site\nItem") + global(markerClass) + "\x86R"

func findClass(s *Site, name, path string, change ...func(*browse.Request)) classes.Uses {
	s.T.Helper()
	parsed, err := classes.ParseName(name)
	require.NoError(s.T, err)
	uses, err := classes.Find(s.T.Context(), s.Ask(path, append(change, OnlyFile)...), parsed)
	require.NoError(s.T, err)
	return uses
}

// rowTexts returns all of each row but its oid and its class.
func rowTexts(uses classes.Uses) (texts []string) {
	for _, r := range uses.Rows {
		text := fmt.Sprint(r.Use, " ", r.NamedAs, " ", r.Path, " ", r.Attribute)
		if r.VersionOf != nil {
			text += " version of " + r.VersionOf.ID
		}
		if r.Deleted != nil {
			text += " deleted " + r.Deleted.ID
		}
		if r.More > 0 {
			text += fmt.Sprint(" +", r.More)
		}
		texts = append(texts, strings.Join(strings.Fields(text), " "))
	}
	return texts
}

func TestEachWayToNameAClassIsFound(t *testing.T) {
	const other = "\x80\x03csite\nItem\n."
	const to = "C\x08\x00\x00\x00\x00\x00\x00\x00\x07"
	const pair = "U\x05addonU\x04Form\x86"
	state := func(value string) string { return other + "\x80\x04}U\x01a" + value + "s." }
	long := "X\x00\x00\x10\x01" + strings.Repeat("x", objects.MaxRecord+1<<20)
	for name, c := range map[string]struct{ data, want string }{
		"a class alone":              {"\x80\x03caddon\nForm\n.N.", "own-class"},
		"a class with arguments":     {"\x80\x02caddon\nForm\nN\x86.N.", "own-class"},
		"a class as two strings":     {"\x80\x02" + pair + "N\x86.N.", "own-class"},
		"the same in protocol 0":     {"((S'\\x61ddon'\nVFor\\u006d\ntNt.N.", "own-class"},
		"an argument of the class":   {"\x80\x03csite\nItem\ncaddon\nForm\n\x85\x86.N.", "value __getnewargs__()[0]"},
		"GLOBAL":                     {state("caddon\nForm\n"), "value a"},
		"an instance":                {state("caddon\nForm\n)\x81"), "value a"},
		"INST":                       {"csite\nItem\n.(dS'a'\n(iaddon\nForm\ns.", "value a"},
		"OBJ":                        {state("(caddon\nForm\no"), "value a"},
		"copy_reg":                   {state("ccopy_reg\n_reconstructor\n(caddon\nForm\nNNtR"), "value a"},
		"STACK_GLOBAL":               {state("\x8c\x05addon\x8c\x04Form\x93"), "value a"},
		"a nested class":             {state("\x8c\x05addon\x8c\x0aForm.Inner\x93"), "value a"},
		"both strings from the memo": {state("\x8c\x04Form\x940\x8c\x05addon\x940h\x01h\x00\x93"), "value a"},
		"the memo of the first pickle": {"\x80\x04\x8c\x05addon\x94\x8c\x04Item\x93\x94." +
			"\x80\x04}U\x01ah\x00\x8c\x04Form\x93s.", "value a"},
		"a class from the memo":     {state("caddon\nForm\nq\x01sU\x01bh\x01"), "value a, value b"},
		"a list from the memo":      {state("]q\x01caddon\nForm\nasU\x01bh\x01"), "value a[0], value b[0]"},
		"a list within itself":      {state("]q\x01(h\x01caddon\nForm\ne"), "value a[1]"},
		"a key":                     {state("}caddon\nForm\nK\x01s"), "value a[addon.Form]"},
		"a slot":                    {other + "N}U\x01acaddon\nForm\ns\x86.", "value a"},
		"a value that is dropped":   {state("caddon\nForm\n0N"), "value"},
		"a deeply nested value":     {state("caddon\nForm\n" + strings.Repeat("\x85", 1000)), "value"},
		"a reference":               {state(to + "caddon\nForm\n\x86Q"), "reference a"},
		"a reference with strings":  {state(to + pair + "\x86Q"), "reference a"},
		"another database":          {state("](U\x01mU\x02db" + to + "caddon\nForm\n\x87eQ"), "reference a"},
		"the same with strings":     {state("](U\x01mU\x02db" + to + pair + "\x87eQ"), "reference a"},
		"after a huge string":       {state(long + "sU\x01bcaddon\nForm\n"), "value b"},
		"a string with the name":    {state("U\x0aaddon.Form"), ""},
		"a string with the opcode":  {state("U\x0ccaddon\nForm\n"), ""},
		"two strings in a value":    {state(pair), ""},
		"the name within a module":  {state("cmy.addon\nForm\n"), ""},
		"the same class many times": {state("(caddon\nForm\n2222l"), "value a[0], value a[1], value a[2] +2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			record := fixtures.Record{OID: Page, Data: []byte(c.data)}
			for _, r := range []fixtures.Record{record, Compressed(record)} {
				s.Store("editor", r)
				uses := findClass(s, "addon.Form", "")
				require.NoError(t, uses.Err())

				got := strings.Join(rowTexts(uses), ", ")
				assert.Equal(t, c.want, strings.NewReplacer("content ", "", " /Plone/news/page", "").Replace(got))
				assert.Equal(t, min(len(c.want), 1), uses.Total.Records)
			}
		})
	}
}

// The objects of newAddonSite.
const (
	components OID = Free + iota
	registrations
	adapterRegistry
	adapterTable
	utility
	intids
	intidTree
	historiesStorage
	versionData
	versionCopy
	annotations
	form
	leakedForm
	deletedForm
	unused
)

func formRecord(id OID, name string, attributes ...any) fixtures.Record {
	return Object(id, formClass, append(Dict{"id", name, "_plone.uuid", "uid-" + name}, attributes...))
}

// newAddonSite has each kind of use of the package addon.
func newAddonSite(t *testing.T) *Site {
	s := NewSite(t)
	asForm := func(to OID) Raw { return referenceAs(to, global(formClass)) }
	s.Store("admin", Item(Plone, "_tree", PloneTree, "_components", components),
		SmallTree(PloneTree, "news", News, "portal_historiesstorage", historiesStorage),
		Object(components, "five.localsitemanager.registry\nPersistentComponents", Dict{"intids", intids,
			"_utility_registrations", registrations, "_subscription_registrations", nil,
			"utilities", adapterRegistry}),
		Mapping(registrations, Tuple{global(markerClass), ""}, utility), Object(utility, "addon\nUtility", nil),
		Object(adapterRegistry, "site\nAdapterRegistry", Dict{"_adapters", adapterTable, "_subscribers", nil}),
		Mapping(adapterTable, global(markerClass), 1),
		Item(intids, "refs", intidTree), SmallTree(intidTree, 7, asForm(leakedForm), 8, form),
		Object(historiesStorage, "Products.CMFEditions.ZVCStorageTool\nZVCStorageTool",
			Dict{"zvc_repo", versionData}),
		Object(versionData, "Products.CMFEditions.ArchivistTool\nObjectData", Dict{"object", asForm(versionCopy)}),
		formRecord(versionCopy, "form"), formRecord(form, "form"), formRecord(leakedForm, "leaked"),
		formRecord(deletedForm, "deleted"), SmallTree(annotations, "key", Dict{"schema", global(markerClass)}),
		Item(Page, "__provides__", marked, "__annotations__", annotations),
		SmallTree(NewsTree, "deleted", asForm(deletedForm), "form", form, "leaked", leakedForm, "page", Page))
	s.Store("admin", SmallTree(NewsTree, "a.pdf", PDF, "form", asForm(form), "page", Page))
	return s
}

func TestARowSaysWhereAClassIsUsedAndWhatKeepsIt(t *testing.T) {
	uses := findClass(newAddonSite(t), "addon", "")

	require.NoError(t, uses.Err())
	assert.Equal(t, []string{
		"content reference /Plone _components.intids.refs[7]",
		"content own-class /Plone _components.intids.refs[7] deleted leaked",
		"content reference /Plone/news _tree['form']",
		"content own-class /Plone/news/form",
		"content value /Plone/news/page __annotations__['key']['schema']",
		"content marker-interface /Plone/news/page __provides__",
		"registration value /Plone _components._utility_registrations[(addon.interfaces.IMarker, '')]",
		"registration own-class /Plone _components._utility_registrations[(addon.interfaces.IMarker, '')]",
		"registration value /Plone _components.utilities._adapters[addon.interfaces.IMarker]",
		"version reference /Plone/portal_historiesstorage zvc_repo.object version of form",
		"version own-class /Plone/portal_historiesstorage zvc_repo.object version of form",
		"garbage own-class /Plone/news _tree['deleted'] deleted deleted",
	}, rowTexts(uses))
	assert.Equal(t, classes.Count{Records: 12, Content: 6, Registrations: 3, Versions: 2, Garbage: 1}, uses.Total)
	assert.Equal(t, []classes.Count{
		{Class: "addon.content.Form", Records: 7, Content: 4, Versions: 2, Garbage: 1},
		{Class: "addon.interfaces.IMarker", Records: 4, Content: 2, Registrations: 2},
		{Class: "addon.Utility", Records: 1, Registrations: 1},
	}, uses.Classes)
}

func TestASharedRecordCountsForTheOwnerThatKeepsItLongest(t *testing.T) {
	const near, far, shared, catalog = unused, unused + 1, unused + 2, unused + 3
	s := newAddonSite(t)
	rows := func(path string) []string { return rowTexts(findClass(s, "shared", path)) }
	s.Store("admin", Object(shared, "shared\nPart", nil), Item(near, "next", far), Item(far, "last", shared),
		Object(historiesStorage, "Products.CMFEditions.ZVCStorageTool\nZVCStorageTool", Dict{"kept", shared}))
	assert.Equal(t, []string{"version own-class /Plone/portal_historiesstorage kept"}, rows(""))

	s.Store("admin", SmallTree(intidTree, 7, shared))
	assert.Equal(t, []string{"content own-class /Plone _components.intids.refs[7]"}, rows(""))

	s.Store("admin", Item(News, "_tree", NewsTree, "_catalog", catalog),
		Object(catalog, "Products.ZCatalog.Catalog\nCatalog", Dict{"data", Tuple{shared}}), Item(Page, "part", near))
	assert.Equal(t, []string{"content own-class /Plone/news/page part.next.last"}, rows(""))

	s.Store("admin", Item(PDF, "part", shared))
	assert.Equal(t, []string{"content own-class /Plone/news/a.pdf part"}, rows(""))
	assert.Equal(t, []string{"content own-class /Plone/news/page part.next.last"}, rows("/Plone/news/page"))
}

func TestAPathRestrictsTheSearchForAClass(t *testing.T) {
	s := newAddonSite(t)

	uses := findClass(s, "addon", "/Plone/news")
	assert.Equal(t, classes.Count{Records: 5, Content: 4, Garbage: 1}, uses.Total)
	assert.Equal(t, 7, uses.Outside)
	assert.Len(t, uses.Rows, 5)

	uses = findClass(s, "addon", "", ByOID(Page))
	assert.Equal(t, classes.Count{Records: 2, Content: 2}, uses.Total)
}

func TestOnlyTheRecordsOfTheMomentNameAClass(t *testing.T) {
	s := NewSite(t)
	used := s.Store("editor", Item(Page, "__provides__", marked))
	s.Store("editor", Document("Clean"))
	assert.Zero(t, findClass(s, "addon", "").Total)
	assert.Equal(t, 1, findClass(s, "addon", "", At(used)).Total.Content)

	s.Tick()
	undo := s.G.Begin("admin", "undo", nil)
	undo.BackTo(Page)
	require.NoError(t, undo.Vote())
	_, err := undo.Finish()
	require.NoError(t, err)
	assert.Equal(t, []string{"content marker-interface /Plone/news/page __provides__"},
		rowTexts(findClass(s, "addon", "")), "the record only points back at its data")
}

func TestGarbageWithoutAKnownPlaceNamesAClassToo(t *testing.T) {
	s := NewSite(t)
	s.Store("editor", formRecord(form, "lost"))
	assert.Equal(t, []string{"garbage own-class deleted lost"}, rowTexts(findClass(s, "addon", "")))
}

func TestARecordThatCannotBeReadLeavesTheSearchForAClassIncomplete(t *testing.T) {
	for name, c := range map[string]struct {
		data     string
		isDamage bool
	}{
		"damaged":            {"\x80\x03csite\nItem\n.\x80\x03}\xff", true},
		"encrypted":          {".e secret", false},
		"too many values":    {"\x80\x03csite\nItem\n.(" + strings.Repeat("N", 1<<20) + "l.", false},
		"a code for a class": {"\x80\x03csite\nItem\n.\x80\x03\x82\xf0.", false},
	} {
		for _, id := range []OID{PageText, unused} {
			t.Run(fmt.Sprint(name, " ", id), func(t *testing.T) {
				s := NewSite(t)
				s.Store("editor", formRecord(Page, "page", "text", PageText),
					fixtures.Record{OID: id, Data: []byte(c.data)})
				uses := findClass(s, "addon", "")

				require.True(t, uses.IsPartial)
				assert.Equal(t, c.isDamage, fault.IsDamage(uses.Err()))
				assert.Contains(t, uses.Problems[0], id.String())
				assert.Equal(t, 1, uses.Total.Records)
			})
		}
	}
}

func TestGarbageIsUnknownIfAnObjectInUseCannotBeRead(t *testing.T) {
	s := NewSite(t)
	s.Store("editor", formRecord(form, "hidden"), fixtures.Record{OID: PageText, Data: []byte(".e secret")})
	assert.Equal(t, classes.Count{Records: 1, Unknown: 1}, findClass(s, "addon", "").Total)
}

func TestANameWithoutAMatchGetsSimilarClasses(t *testing.T) {
	s := newAddonSite(t)
	for name, want := range map[string][]string{
		"IMark":          {"addon.interfaces.IMarker"},
		"addon.IMarker":  {"addon.interfaces.IMarker"},
		"Addon.Content":  {"addon.content.Form"},
		"addon.cont.":    {"addon.content.Form"},
		"addo.":          {"addon.Utility", "addon.content.Form", "addon.interfaces.IMarker"},
		"another.module": nil,
	} {
		uses := findClass(s, name, "")
		assert.Zero(t, uses.Total, name)
		assert.Equal(t, want, uses.Similar, name)
	}
	assert.Empty(t, findClass(s, "addon.content", "").Similar)
	assert.Equal(t, findClass(s, "addon.interfaces.IMarker", "").Total, findClass(s, "IMarker", "").Total)
}

func TestTheCountIsCompletePastTheLimitOfTheRows(t *testing.T) {
	const records, each = 2 * classes.MaxRecords, 40
	s := NewSite(t)
	var all []fixtures.Record
	var parts Tuple
	for i := range records { // their lists of classes differ, and do not all fit into memory
		var named Tuple
		for j := range each {
			named = append(named, global(fmt.Sprintf("addon\n%0250d", (i+j)%records)))
		}
		all = append(all, Item(Free+OID(i), "classes", named))
		parts = append(parts, Free+OID(i))
	}
	s.Store("editor", append(all, Item(Page, "parts", parts, "text", PageText))...)

	uses := findClass(s, "addon", "")
	require.NoError(t, uses.Err())
	assert.Equal(t, records, uses.Total.Content)
	assert.Len(t, uses.Classes, records)
	assert.False(t, slices.ContainsFunc(uses.Classes, func(c classes.Count) bool { return c.Records != each }))
	assert.Len(t, uses.Rows, classes.MaxRows)
	assert.Equal(t, records-classes.MaxRows/each, uses.Unlisted)

	uses = findClass(s, "site.Item", "")
	assert.Len(t, uses.Rows, classes.MaxRecords)
	assert.Equal(t, uses.Total.Records-classes.MaxRecords, uses.Unlisted)
}

func TestClassesPastTheirLimitAreCountedTogether(t *testing.T) {
	const limit = 20_000
	var named Tuple
	for i := range limit + 5 {
		named = append(named, global(fmt.Sprint("addon\nC", i)))
	}
	s := NewSite(t)
	s.Store("editor", Item(Page, "classes", named))

	uses := findClass(s, "addon", "")
	require.Len(t, uses.Classes, limit+1)
	assert.Equal(t, classes.Count{Class: "(others)", Records: 1, Content: 1}, uses.Classes[0])
	assert.Len(t, uses.Rows, classes.MaxRows)
}

func TestALongWayToAClassIsShortened(t *testing.T) {
	const links = 100
	s := NewSite(t)
	chain := []fixtures.Record{Item(Page, "first", Free), Item(Free+links, "last", global(formClass))}
	for i := range OID(links) {
		chain = append(chain, Item(Free+i, "n", Free+i+1))
	}
	s.Store("editor", chain...)

	rows := findClass(s, "addon", "").Rows
	require.Len(t, rows, 1)
	assert.Regexp(t, `^first(\.n){15}\[\.\.\.\](\.n){16}\.last$`, rows[0].Attribute)
}
