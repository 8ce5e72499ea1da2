package sitetest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var samples = strings.NewReplacer("HEX", "0123456789abcdef", "STAMP", "2024-03-01-10-30-00",
	"ENTRY", "00001-0000000042", "NODE", "f3c0a1de-0f0a-4f4c-8d3a-8a9f6c1d2e3f")

func patternsOfTheManual(t *testing.T) namePatterns {
	page, err := os.ReadFile("../../../docs/format.md")
	require.NoError(t, err)
	patterns, err := readNamePatterns(string(page))
	require.NoError(t, err)
	return patterns
}

func TestTheFilesOfRareEventsAreDocumented(t *testing.T) {
	patterns := patternsOfTheManual(t)
	for _, path := range []string{
		"bms1/repository/STAMP.deltafsz.2.quarantine",
		"bms1/repository/STAMP.fsz.HEX.tmp",
		"bms1/repository/blobs/01/HEX.HEX.quarantine",
		"bms1/repository/damaged/log_ENTRY.20260301-abcd2345",
		"bms1/repository/findings/prune.held",
		"bms1/repository/hints/STAMP.blobs.HEX.tmp",
		"bms1/repository/hints/bridge",
		"bms1/repository/hints/taken-HEX",
		"bms1/scratch/zodbrepl-drill-0/Data.fs",
		"bms1/zeo/Data.fs.2.replaced",
		"bms1/zeo/Data.fs.diverged-HEX.2.blobs/.layout",
		"bms1/zeo/Data.fs.tr0",
		"bms1/zeo/Data.fs.zodbrepl-findings/unfinished-check-fs.2.HEX.unfinished",
		"bms2/zeo/blobs.replaced/0x01/0xHEX.blob",
		"bms2/zeo/blobs/0x01/0xHEX.blob.quarantine",
		"bucket/findings/damaged-repository.3.HEX.json.cleared",
		"bucket/findings/unfinished-drill.2.any.begun",
		"bucket/readers/STAMP.HEX",
		"directory/log/ENTRY.HEXHEXHEXHEX.HEX.tmp",
		"directory/quarantine-STAMP/log/ENTRY",
		"directory/readers/STAMP.HEX.tmp",
		"directory/standby/NODE.damage",
		"directory/zodbrepl.HEX.probe.HEX.new.tmp",
	} {
		assert.True(t, patterns.matchPath(samples.Replace(path)), path)
	}
}

func TestNoRowHidesANewKindOfFile(t *testing.T) {
	patterns := patternsOfTheManual(t)
	for _, prefix := range []string{
		"bms1/", "bms1/scratch/", "bms1/zeo/", "bms1/zeo/Data.fs.", "bms1/zeo/Data.fs.zodbrepl-",
		"bms1/zeo/Data.fs.zodbrepl-audit/", "bms1/zeo/Data.fs.zodbrepl-findings/", "bms1/zeo/blobs/.zodbrepl-",
		"bms1/repository/hints/", "bms1/repository/hints/audit-01234567-HEX.", "bms1/repository/hints/backup.",
		"bucket/", "bucket/meta/", "bucket/zodbrepl.", "directory/STAMP.", "directory/blobs/", "directory/drills/",
		"directory/findings/", "directory/log/ENTRY.", "directory/names/", "directory/standby/NODE.",
	} {
		for _, extension := range []string{"", ".tmp", ".lock", ".json", ".damage", ".done", ".quarantine"} {
			path := samples.Replace(prefix) + "novel" + extension
			assert.False(t, patterns.matchPath(path), path)
		}
	}
}

func TestANameIsDocumentedOnlyInItsDirectory(t *testing.T) {
	patterns := patternsOfTheManual(t)
	for _, path := range []string{
		"bms1/Data.fs", "bms1/zeo/hints/own", "bms1/zeo/.zodbrepl", "directory/Data.fs.zodbrepl",
		"directory/log/hints/own",
	} {
		assert.False(t, patterns.matchPath(path), path)
	}
}

func TestAnUnusableTableIsRefused(t *testing.T) {
	const start = "\n## The repository\n| `a` | data |\n\n## State files\n"
	for name, c := range map[string]struct{ table, want string }{
		"a wildcard":                  {"| `*.tmp` | text |", "`*.tmp`"},
		"an unknown placeholder":      {"| `b`, `hints/<any>` | text |", "<any>"},
		"an open bracket":             {"| `b[.c` | text |", "`b[.c`"},
		"a table in the next section": {"\n### Next\n| `b` | text |", "State files"},
	} {
		_, err := readNamePatterns(start + c.table)
		assert.ErrorContains(t, err, c.want, name)
	}
}
