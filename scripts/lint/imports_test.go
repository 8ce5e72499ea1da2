// Package lint checks what no linter knows: packages import each other one way only, log lines have the same keys
// everywhere, an error names unchanged data in a sentence, and lines are narrow.
package lint

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// allowed lists the packages of the module that a package may import. Every package has a line of its own; "/..."
// stands for a package and all below it. Tests are freer: one may drive a whole chain from below, but none imports a
// command.
var allowed = []struct{ from, to string }{
	{"restore/browse", "filestorage incremental/blob incremental/repository restore/browse/content " +
		"restore/browse/graph restore/browse/timeline internal/fault internal/repo/... restore"},
	{"restore/browse/browsetest", "internal/... filestorage fixtures incremental incremental/blob restore " +
		"restore/restoretest"},
	{"restore/browse/classes", "filestorage filestorage/objects restore/browse restore/browse/graph " +
		"restore/browse/timeline internal/fault filestorage/pickle"},
	{"restore/browse/content", "filestorage filestorage/objects restore/browse/graph restore/browse/statediff " +
		"internal/fault internal/text/units filestorage/pickle"},
	{"restore/browse/diskusage", "filestorage filestorage/objects incremental/blob restore/browse " +
		"restore/browse/graph restore/browse/timeline internal/fault"},
	{"restore/browse/dump", "filestorage incremental/blob incremental/repository restore/browse " +
		"restore/browse/content restore/browse/graph restore/browse/timeline internal/fault internal/streams " +
		"internal/sys/... internal/text/..."},
	{"restore/browse/graph", "filestorage filestorage/objects internal/fault internal/streams filestorage/pickle " +
		"filestorage/sweep"},
	{"restore/browse/graph/graphtest", "filestorage fixtures"},
	{"restore/browse/inventory", "filestorage restore/browse restore/browse/content restore/browse/graph " +
		"restore/browse/timeline internal/fault internal/text/fold filestorage/pickle"},
	{"restore/browse/itemhistory", "filestorage restore/browse restore/browse/content restore/browse/graph " +
		"restore/browse/timeline internal/fault restore/browse/statediff"},
	{"restore/browse/period", "filestorage restore/browse restore/browse/content restore/browse/graph " +
		"restore/browse/timeline internal/fault"},
	{"restore/browse/statediff", "filestorage internal/fault internal/text/worddiff"},
	{"restore/browse/timeline", "internal/... filestorage incremental/backend incremental/blob " +
		"incremental/repository restore restore/diff"},
	{"internal/fault", "internal/text/plain"},
	{"incremental/copies/audit", "internal/... filestorage incremental/backend incremental/blob incremental/finding " +
		"incremental/hints incremental/history incremental/journal incremental/repository"},
	{"incremental/copies/auditstate", "filestorage incremental/blob internal/streams " +
		"incremental/backend incremental/finding incremental/hints incremental/history " +
		"incremental/repository internal/fault incremental/backend/dirlimit internal/sys/clock internal/sys/crashpoint " +
		"incremental/copies/placement internal/sys/diskspace internal/sys/durable internal/sys/nodename"},
	{"incremental/copies/coverage", "incremental/backend incremental/hints incremental/history incremental/repository " +
		"incremental/copies/placement " +
		"internal/fault incremental/copies/auditstate incremental/catalog incremental/hints " +
		"incremental/backend filestorage/patch"},
	{"restore/integrity/crossref", "filestorage filestorage/objects incremental/backend incremental/finding " +
		"internal/fault"},
	{"incremental/copies/damagereport", "incremental/backend incremental/finding incremental/hints incremental/history " +
		"incremental/repository internal/fault incremental/copies/roster internal/sys/clock internal/sys/nodename"},
	{"incremental/finding/extent", "internal/fault"},
	{"incremental/copies/heal", "internal/... filestorage incremental/backend incremental/blob incremental/codec " +
		"incremental/finding incremental/hints incremental/history incremental/repository"},
	{"incremental/copies/holds", "incremental/backend incremental/finding incremental/history incremental/repository " +
		"internal/fault incremental/catalog internal/text/units"},
	{"restore/integrity/lostobjects", "filestorage filestorage/objects incremental/backend incremental/blob " +
		"incremental/repository internal/fault incremental/catalog incremental/catalog/readonce filestorage/pickle " +
		"filestorage/sweep"},
	{"incremental/blob", "internal/fault internal/sys/durable"},
	{"incremental/copies/placement", "incremental/backend incremental/history incremental/repository"},
	{"incremental/copies/reserve", "incremental/backend incremental/hints incremental/history incremental/repository " +
		"internal/fault incremental/backend internal/sys/diskspace internal/sys/timeout internal/text/units"},
	{"incremental/copies/retire", "internal/... incremental/backend incremental/finding incremental/hints " +
		"incremental/history incremental/repository"},
	{"incremental/copies/siterecord", "internal/... incremental/backend incremental/hints incremental/history " +
		"incremental/repository incremental/retention"},
	{"incremental/finding/triage", "internal/fault"},
	{"internal/notify", "internal/fault internal/notify/hook internal/sys/clock internal/sys/nodename " +
		"internal/text/plain"},
	{"internal/notify/hook", "internal/fault internal/sys/clock internal/text/plain internal/text/strictjson"},
	{"transport/s3/accesskey", "internal/fault internal/sys/durable internal/text/textfile"},
	{"incremental/copies/backfill", "internal/... incremental/backend incremental/blob incremental/hints " +
		"incremental/history incremental/repository"},
	{"restore/zeo/blobfetch", "filestorage incremental/backend incremental/blob incremental/repository " +
		"internal/fault incremental/finding/extent incremental/copies/reserve incremental/catalog internal/streams " +
		"internal/sys/diskspace internal/sys/durable"},
	{"incremental/catalog", "filestorage incremental/backend incremental/blob incremental/history " +
		"incremental/journal incremental/repository internal/fault incremental/finding/extent incremental/backend/dirlimit " +
		"incremental/catalog/readonce internal/streams internal/sys/clock internal/sys/durable internal/sys/nodename " +
		"filestorage/patch filestorage/salvage"},
	{"incremental/catalog", "filestorage incremental/history incremental/repository incremental/catalog"},
	{"incremental/continuity", "filestorage filestorage/objects incremental/backend incremental/hints " +
		"incremental/history incremental/repository internal/fault incremental/catalog incremental/history " +
		"incremental/hints internal/streams incremental/repository filestorage/salvage"},
	{"incremental/backend/dirlimit", "internal/fault"},
	{"incremental/history", "filestorage incremental/history"},
	{"incremental/hints", "incremental/backend incremental/finding incremental/hints incremental/history " +
		"internal/fault incremental/backend internal/sys/diskspace"},
	{"transport/encrypted", "incremental/backend incremental/history incremental/repository internal/fault " +
		"internal/streams"},
	{"incremental/backend", "incremental/backend incremental/backend/dirlimit internal/streams internal/sys/diskspace"},
	{"incremental/legacy", "filestorage incremental/backend incremental/blob incremental/history internal/fault " +
		"internal/streams internal/sys/crashpoint internal/sys/nodename"},
	{"incremental/repository", "incremental/backend incremental/history incremental/repository incremental/backend/dirlimit"},
	{"incremental/patchstate", "incremental/backend incremental/hints incremental/repository internal/fault " +
		"incremental/hints internal/sys/nodename internal/text/units"},
	{"incremental/catalog/readonce", "incremental/backend incremental/history incremental/repository " +
		"incremental/backend/dirlimit incremental/backend internal/streams internal/sys/diskspace internal/sys/durable"},
	{"incremental/rollback", "filestorage incremental/backend incremental/history incremental/repository " +
		"internal/fault internal/text/strictjson"},
	{"incremental/copies/roster", "incremental/backend incremental/hints incremental/history incremental/repository " +
		"incremental/hints"},
	{"incremental/repository", "incremental/backend incremental/legacy"},
	{"cmd/zodbrepl/internal/sitescript", "filestorage internal/fault internal/zconfig"},
	{"internal/streams", "internal/fault"},
	{"internal/streams/lanes", "internal/streams"},
	{"transport/s3/ranges", "internal/streams"},
	{"internal/sys/durable", "internal/fault internal/streams internal/sys/diskspace internal/sys/kernel " +
		"internal/text/units"},
	{"internal/sys/kernel", "internal/sys/diskspace"},
	{"incremental/backend/lockfile", "incremental/history internal/sys/clock internal/sys/durable internal/sys/kernel " +
		"internal/sys/nodename internal/sys/timeout internal/text/plain"},
	{"internal/sys/lowimpact", "internal/sys/diskspace internal/sys/kernel"},
	{"internal/sys/netfs", "internal/fault internal/sys/durable internal/sys/kernel"},
	{"internal/sys/timeout", "internal/fault"},
	{"internal/testing/readtest", "incremental/backend internal/fault"},
	{"internal/testing/s3test", "internal/testing/testkit"},
	// The model of the simulated site shares no code with the product.
	{"internal/testing/sitetest", "internal/testing/s3test"},
	{"filestorage/moment", "filestorage internal/fault internal/sys/timezone"},
	{"internal/text/worddiff", ""},
	{"incremental/repository", "filestorage"},
	{"filestorage/salvage", "filestorage internal/fault"},
	{"filestorage/sweep", "filestorage internal/streams"},
	{"internal/zconfig", "internal/fault"},
	{"internal/...", ""},
	{"filestorage", "internal/..."},
	{"filestorage/objects", "internal/... filestorage"},

	{"incremental", "internal/... filestorage incremental/codec incremental/history incremental/blob " +
		"incremental/backend incremental/repository incremental/hints incremental/verify " +
		"incremental/retention incremental/finding incremental/scrub incremental/internal/..."},
	{"incremental/scrub", "internal/... filestorage filestorage/objects incremental/backend incremental/codec " +
		"incremental/finding incremental/history incremental/repository"},
	{"incremental/retention", "internal/... incremental/backend incremental/repository incremental/hints " +
		"incremental/verify incremental/history incremental/blob incremental/journal incremental/finding " +
		"incremental/internal/..."},
	{"incremental/verify", "internal/... filestorage incremental/backend incremental/repository incremental/hints " +
		"incremental/codec incremental/history incremental/blob incremental/finding incremental/internal/..."},
	{"incremental/hints", "internal/... filestorage incremental/backend incremental/repository " +
		"incremental/history incremental/blob incremental/finding incremental/internal/..."},
	{"incremental/finding", "internal/... filestorage incremental/backend incremental/internal/layout"},
	{"incremental/repository", "internal/... filestorage incremental/backend incremental/codec " +
		"incremental/history incremental/blob incremental/journal incremental/internal/..."},
	{"incremental/internal/blobstore", "internal/... filestorage incremental/backend incremental/blob"},
	{"incremental/internal/blobcopy", "internal/... filestorage incremental/backend incremental/blob " +
		"incremental/finding incremental/hints incremental/history incremental/repository incremental/internal/..."},
	{"incremental/internal/locked", "internal/... filestorage incremental/backend incremental/finding " +
		"incremental/hints incremental/history incremental/repository incremental/internal/..."},
	{"incremental/internal/dirstate", "incremental/backend incremental/repository incremental/history " +
		"incremental/internal/layout"},
	{"incremental/internal/patchmaker", "internal/... incremental/history"},
	{"incremental/blob", "incremental/blob"},
	{"incremental/internal/inflate", ""},
	{"incremental/internal/layout", "incremental/backend/lockfile"},
	{"incremental/backend", "internal/... filestorage incremental/blob incremental/history"},
	{"incremental/history", "internal/... filestorage"},
	{"incremental/codec", "internal/... incremental/internal/inflate"},
	{"incremental/blob", "internal/... filestorage"},
	{"incremental/journal", "internal/... filestorage incremental/blob incremental/history"},

	{"transport", "internal/... filestorage incremental incremental/backend incremental/blob incremental/hints " +
		"incremental/history incremental/repository incremental/retention transport/sftp transport/ssh " +
		"incremental/codec incremental/finding transport/s3 transport/encrypted transport/segments"},
	{"transport/s3", "internal/... incremental/backend incremental/blob"},
	{"transport/encrypted", "internal/... incremental/backend incremental/blob incremental/history " +
		"incremental/repository"},
	{"transport/segments", "internal/... filestorage incremental/backend incremental/history " +
		"incremental/journal"},
	{"transport/live", "internal/... filestorage incremental incremental/backend incremental/blob " +
		"incremental/hints incremental/history incremental/journal incremental/repository"},
	{"transport/sftp", "internal/... incremental/backend incremental/blob transport/ssh"},
	{"transport/ssh", "internal/..."},
	{"transport/placetest", "internal/... filestorage incremental/backend incremental/blob"},

	{"restore", "internal/... filestorage incremental incremental/backend incremental/blob incremental/finding " +
		"incremental/history incremental/repository restore/node restore/stage restore/integrity " +
		"filestorage/objects incremental/codec " + onlyForCompat},
	{"restore/integrity", "restore/integrity/crossref restore/integrity/lostobjects " +
		"filestorage filestorage/objects incremental/backend"},
	{"restore/browse/export", "internal/... filestorage incremental/backend incremental/blob incremental/repository " +
		"restore"},
	{"restore/repair", "internal/... filestorage filestorage/objects incremental incremental/backend " +
		"incremental/blob incremental/finding incremental/hints incremental/history " +
		"incremental/repository incremental/scrub incremental/verify restore/node"},
	{"restore/node", "internal/... filestorage incremental incremental/backend incremental/history " +
		"incremental/repository"},
	{"restore/stage", "internal/... filestorage incremental/finding"},
	{"restore/standby", "internal/... filestorage incremental incremental/backend incremental/blob " +
		"incremental/history incremental/journal incremental/repository restore/diff restore/node restore/stage " +
		"incremental/finding restore/standby"},
	{"restore/standby", "internal/... filestorage incremental/backend incremental/finding " +
		"incremental/history incremental/repository restore/node"},
	{"restore/handover", "internal/... filestorage incremental incremental/backend incremental/history " +
		"incremental/repository restore/node"},
	{"restore/diff", "internal/... filestorage incremental/backend incremental/history " +
		"incremental/repository incremental/scrub"},
	{"restore/rejoin", "internal/... filestorage incremental incremental/backend incremental/blob " +
		"incremental/history incremental/repository restore/diff restore/node restore/standby"},
	{"restore/monitor", "internal/... filestorage incremental incremental/backend incremental/hints " +
		"incremental/history incremental/repository incremental/retention incremental/finding restore/node " +
		"restore/standby " +
		"restore/standby incremental/blob incremental/journal restore/monitor/page"},
	{"restore/monitor/page", "internal/... filestorage incremental/backend incremental/history " +
		"incremental/repository incremental/retention restore/node restore/monitor/search"},
	{"restore/monitor/search", "internal/... filestorage incremental/backend incremental/repository"},
	{"restore/zeo", "internal/... filestorage restore/node"},
	{"restore/restoretest", "internal/... filestorage incremental incremental/backend incremental/blob " +
		"incremental/history incremental/journal incremental/repository restore restore/diff restore/handover " +
		"restore/node restore/rejoin restore/repair restore/standby fixtures"},

	{"cmd/zodbrepl/internal/app", "internal/... cmd/zodbrepl/internal/config cmd/zodbrepl/internal/journald " +
		"cmd/zodbrepl/internal/service " +
		"cmd/zodbrepl/internal/site cmd/zodbrepl/internal/supervise cmd/zodbrepl/internal/ui " +
		"cmd/zodbrepl/internal/web filestorage incremental incremental/backend incremental/codec " +
		"incremental/finding incremental/hints incremental/repository incremental/retention restore " +
		"restore/handover restore/monitor restore/node restore/rejoin restore/standby restore/zeo transport " +
		"transport/encrypted transport/live"},
	{"cmd/zodbrepl/internal/auditor", "internal/... cmd/zodbrepl/internal/app cmd/zodbrepl/internal/site " +
		"incremental/backend incremental/hints incremental/history transport"},
	{"cmd/zodbrepl/internal/config", "internal/fault internal/sys/durable internal/text/textfile"},
	{"cmd/zodbrepl/internal/copysearch", "internal/... cmd/zodbrepl/internal/app cmd/zodbrepl/internal/config " +
		"cmd/zodbrepl/internal/site cmd/zodbrepl/internal/ui filestorage incremental/backend incremental/hints " +
		"incremental/history incremental/repository restore"},
	{"cmd/zodbrepl/internal/daemon", "internal/... cmd/zodbrepl/internal/service restore/monitor"},
	{"cmd/zodbrepl/internal/journald", ""},
	{"cmd/zodbrepl/internal/render", "internal/... cmd/zodbrepl/internal/ui filestorage incremental/history " +
		"incremental/repository restore/diff restore/browse/export restore/monitor restore/node restore/standby"},
	{"cmd/zodbrepl/internal/runner", "internal/... cmd/zodbrepl/internal/service incremental/backend " +
		"incremental/hints incremental/repository restore/monitor restore/node"},
	{"cmd/zodbrepl/internal/service", "internal/... incremental/backend restore/node"},
	{"cmd/zodbrepl/internal/setup", "internal/... cmd/zodbrepl/internal/app cmd/zodbrepl/internal/config " +
		"cmd/zodbrepl/internal/service cmd/zodbrepl/internal/setup/units cmd/zodbrepl/internal/setup/worker " +
		"cmd/zodbrepl/internal/site cmd/zodbrepl/internal/ui filestorage incremental incremental/history " +
		"restore/monitor restore/node transport transport/encrypted"},
	{"cmd/zodbrepl/internal/setup/units", "internal/..."},
	{"cmd/zodbrepl/internal/setup/worker", "internal/... cmd/zodbrepl/internal/app cmd/zodbrepl/internal/site " +
		"cmd/zodbrepl/internal/ui incremental/backend incremental/history incremental/repository restore transport"},
	{"cmd/zodbrepl/internal/site", "internal/... cmd/zodbrepl/internal/config incremental/backend incremental/hints " +
		"incremental/history incremental/repository restore/node transport transport/encrypted"},
	{"cmd/zodbrepl/internal/supervise", ""},
	{"cmd/zodbrepl/internal/ui", "internal/... cmd/zodbrepl/internal/journald filestorage filestorage/objects " +
		"incremental/backend incremental/repository restore restore/handover restore/monitor restore/rejoin " +
		"restore/standby transport"},
	{"cmd/zodbrepl/internal/web", "internal/fault internal/sys/timeout internal/text/textfile"},
	{"cmd/zodbrepl", "cmd/zodbrepl/internal/... internal/... filestorage filestorage/objects incremental " +
		"incremental/backend incremental/blob incremental/codec incremental/finding incremental/hints " +
		"incremental/history incremental/journal incremental/repository incremental/retention incremental/scrub " +
		"incremental/verify restore restore/diff restore/browse/export restore/handover restore/integrity restore/monitor " +
		"restore/node restore/rejoin restore/repair restore/standby restore/zeo transport transport/encrypted " +
		"transport/live transport/s3 transport/ssh"},
	{"fixtures/...", "filestorage fixtures"},
	{"scripts/...", "internal/... filestorage incremental/codec incremental/history incremental/repository " +
		"fixtures"},
}

// onlyForCompat are the packages that restore imports in its compat.go alone.
const onlyForCompat = "restore/diff restore/handover restore/monitor restore/rejoin restore/standby"

// libraries lists, for a library of another module, the packages that may import it: the others use those packages.
var libraries = map[string][]string{
	"golang.org/x/crypto/ssh":                 {"zodbrepl/transport/ssh", "zodbrepl/internal/testing/sshtest"},
	"filippo.io/age":                          {"zodbrepl/transport/encrypted", "zodbrepl/internal/testing/sitetest"},
	"github.com/aws/aws-sdk-go-v2/service/s3": {"zodbrepl/transport/s3", "zodbrepl/internal/testing/s3test"},
	"github.com/pkg/sftp":                     {"zodbrepl/transport/sftp", "zodbrepl/internal/testing/sshtest"},
}

// testOnly lists the packages that exist for tests: no package of the product imports them.
var testOnly = []string{"fixtures/...", "internal/testing/...", "restore/browse/graph/graphtest",
	"restore/browse/browsetest", "restore/restoretest", "transport/placetest", "scripts/..."}

// goPackage is what go list tells of a package.
type goPackage struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
}

func inModule(path string) string { return strings.TrimPrefix(path, "zodbrepl/") }

// matches reports whether the package at a path of the module is meant by a pattern.
func matches(pattern, path string) bool {
	tree, below := strings.CutSuffix(pattern, "/...")
	return path == tree || below && strings.HasPrefix(path, tree+"/")
}

func matchesAny(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, path) })
}

// forbidden returns why one package must not import the other, or "".
func forbidden(from, to string) string {
	from, to = inModule(from), inModule(to)
	for _, rule := range allowed {
		if !matches(rule.from, from) {
			continue
		}
		if !matchesAny(strings.Fields(rule.to), to) || matchesAny(testOnly, to) && !matchesAny(testOnly, from) {
			return from + " must not import " + to
		}
		return ""
	}
	return from + " is in no layer: give it a line in scripts/lint/imports_test.go"
}

func TestPackagesImportEachOtherOneWay(t *testing.T) {
	cmd := exec.Command("go", "list", "-tags", "interop", "-json=ImportPath,Imports,TestImports,XTestImports",
		"zodbrepl/...")
	out, err := cmd.Output()
	require.NoError(t, err)
	seen := 0
	var arrows [][2]string
	for d := json.NewDecoder(strings.NewReader(string(out))); ; seen++ {
		var p goPackage
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else {
			require.NoError(t, err)
		}
		for _, to := range p.Imports {
			if users, ok := libraries[to]; ok {
				require.Contains(t, users, p.ImportPath, "it must not import %s", to)
			}
			if strings.HasPrefix(to, "zodbrepl/") {
				require.Empty(t, forbidden(p.ImportPath, to))
				arrows = append(arrows, [2]string{inModule(p.ImportPath), inModule(to)})
			}
		}
		for _, to := range append(p.TestImports, p.XTestImports...) {
			require.False(t, matches("zodbrepl/cmd/...", to) && !matches("zodbrepl/cmd/...", p.ImportPath),
				"the tests of %s import %s", p.ImportPath, to)
		}
	}
	require.Greater(t, seen, 8, "go list found hardly a package")
	for _, rule := range allowed {
		for _, to := range strings.Fields(rule.to) {
			require.True(t, slices.ContainsFunc(arrows, func(a [2]string) bool {
				return matches(rule.from, a[0]) && matches(to, a[1])
			}), "%s imports no %s: remove it from allowed", rule.from, to)
		}
	}
}

func TestTheRulesRefuseWhatTheyShould(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		allowed        bool
	}{
		{"a command uses the standby", "zodbrepl/cmd/zodbrepl", "zodbrepl/restore", true},
		{"the standby uses the repository", "zodbrepl/restore/standby", "zodbrepl/incremental/repository", true},
		{"the node is the ground of restore", "zodbrepl/restore/handover", "zodbrepl/restore/node", true},
		{"the demo uses the fixtures", "zodbrepl/scripts/demo", "zodbrepl/fixtures", true},
		{"the format does not know the repository", "zodbrepl/filestorage", "zodbrepl/incremental", false},
		{"the repository does not know the transport", "zodbrepl/incremental", "zodbrepl/transport", false},
		{"the standby does not know the transport", "zodbrepl/restore", "zodbrepl/transport", false},
		{"the transport does not know the standby", "zodbrepl/transport", "zodbrepl/restore", false},
		{"nothing imports a command", "zodbrepl/scripts/demo", "zodbrepl/cmd/zodbrepl", false},
		{"the product has no fixtures in it", "zodbrepl/cmd/zodbrepl", "zodbrepl/fixtures", false},
		{"printing does not know parsing", "cmd/zodbrepl/internal/ui", "cmd/zodbrepl/internal/app", false},
		{"a new package needs a layer", "zodbrepl/stream", "zodbrepl/filestorage", false},
		{"a new room needs a layer", "zodbrepl/restore/attic", "zodbrepl/filestorage", false},
		{"the standby does not know the monitor", "zodbrepl/restore/standby", "zodbrepl/restore/monitor", false},
		{"the standby does not know rejoin", "zodbrepl/restore/standby", "zodbrepl/restore/rejoin", false},
		{"the node does not know its lives", "zodbrepl/restore/node", "zodbrepl/restore/standby", false},
		{"a handover does not know the standby", "zodbrepl/restore/handover", "zodbrepl/restore/standby", false},
		{"SFTP does not know shipping", "zodbrepl/transport/sftp", "zodbrepl/transport", false},
		{"a connection does not know SFTP", "zodbrepl/transport/ssh", "zodbrepl/transport/sftp", false},
		{"a codec does not know the repository", "zodbrepl/incremental/codec", "zodbrepl/incremental", false},
		{"the log does not know the repository", "zodbrepl/incremental/history", "zodbrepl/incremental", false},
		{"shipping asks the judge", "zodbrepl/transport", "zodbrepl/incremental/history", true},
		{"a connection does not judge", "zodbrepl/transport/sftp", "zodbrepl/incremental/history", false},
		{"the product has no test helpers in it", "zodbrepl/filestorage", "zodbrepl/internal/testing/testkit", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.allowed, forbidden(c.from, c.to) == "")
		})
	}
}
