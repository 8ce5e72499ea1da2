package classes

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestANameIsReadAsPeoplePasteIt(t *testing.T) {
	for want, all := range map[Name][]string{
		{"a.b.C", false}: {"a.b.C", " a.b.C\n", "'a.b.C'", `"a.b.C"`, "`a.b.C`", "“a.b.C”", "a.b C", "a.b:C", "a.b\nC",
			"'a.b C'", "a.b.C*"},
		{"a.b.C", true}: {"a.b.C.", "<class 'a.b.C'>", "<type 'a.b.C'>", "<InterfaceClass a.b.C>",
			"<SchemaClass a.b.C>", "<implementedBy a.b.C>", "module 'a.b' has no attribute 'C'", "('a.b', 'C')",
			"(u'a.b', u'C')",
			"AttributeError: module 'a.b' has no attribute 'C': 12", `<persistent broken a.b.C instance b'\x00\x2a'>`,
			"<broken a.b.C instance>", "<a.b.C object at 0x7f>", "<class a.b.C at 0x7f>",
			"WARNING:OFS.Uninstalled:Could not import class 'C' from module 'a.b'",
			"Could not import class 'C' from module 'a.b'\nTraceback:\n  ...\nImportError: No module named a",
			"Can't get attribute 'C' on <module 'a.b' from '/srv/a/b.py'>",
			"ImportError: cannot import name 'C' from 'a.b' (/srv/a/b.py)",
			"PicklingError: Can't pickle <class 'a.b.C'>: import of module 'a.b' failed",
			"Warning: Missing factory for a.b C",
			"WARNING:zodbupdate.serialize:Warning: Missing factory for a.b C\r\n",
			"Warning: Missing factory for a.b C\r\nWarning: Missing factory for d.e F",
			"Couldn't load state for a.b.C 0x2a",
			"2026-03-04 10:31:07,120 ERROR   [ZODB.Connection:801][waitress-0] Couldn't load state for a.b.C 0x01d39f",
			"Couldn't load state for d.e.F 0x2a\nTraceback:\nAttributeError: module 'a.b' has no attribute 'C'"},
		{"a.b", true}: {"a.b.", "a.b.*", "No module named 'a.b'", "ImportError: No module named a.b",
			"ModuleNotFoundError: No module named 'a.b': 14", "No module named 'a.b'; 'a' is not a package"},
		{"C", true}:       {"AttributeError: type object 'C' has no attribute '__iro__'"},
		{"Bücher", false}: {"Bücher"},
	} {
		for _, typed := range all {
			got, err := ParseName(typed)
			assert.NoError(t, err, typed)
			assert.Equal(t, want, got, typed)
		}
	}
}

func TestATextWithoutANameIsRefused(t *testing.T) {
	for _, typed := range []string{"", " ", ".", "*", "''", "<class ''>", "a b c", "a.b\x1b[2J", "a.b\xff",
		"/Plone/news", "a..b", "KeyError: 'a.b'", "POSKeyError: 0x2a"} {
		_, err := ParseName(typed)
		require.ErrorIs(t, err, fault.Usage, "%q", typed)
	}
}

func TestALogLineWithOnlyAnOIDLeadsToItsObject(t *testing.T) {
	_, err := ParseName("2009-11-18 08:37:50 ERROR ZODB.Connection Couldn't load state for 0x1d39")
	require.ErrorIs(t, err, fault.Usage)
	require.ErrorContains(t, err, "has only an oid")
	require.Contains(t, fault.Next(err), "zodbrepl show --oid 0x1d39")
}
