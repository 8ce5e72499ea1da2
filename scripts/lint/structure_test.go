package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// qualifiedNames visits every name of another package, such as cli.App, in the code that is no test.
func qualifiedNames(t *testing.T, visit func(file, name string)) {
	t.Helper()
	productNodes(t, func(at token.Position, s *ast.SelectorExpr) {
		visit(strings.TrimPrefix(at.Filename, "../../"), types.ExprString(s))
	})
}

// A command receives its options in a struct and returns its result. It never runs another command line.
func TestOnlyTheParserKnowsTheCommandLine(t *testing.T) {
	parsers := 0
	qualifiedNames(t, func(file, name string) {
		switch {
		case name != "cli.App" && name != "cli.Context":
		case file != "cmd/zodbrepl/internal/app/parse.go":
			t.Errorf("%s: %s belongs in parse.go", file, name)
		case name == "cli.App":
			parsers++
		}
	})
	require.Equal(t, 1, parsers)
}

// Every package that signs a record needs the node name and the time, so site.Site puts them into the context. Crash
// points are for tests. Nothing else travels that way.
func TestAContextCarriesOnlyTheNodeNameAndTheClock(t *testing.T) {
	allowed := []string{"internal/sys/nodename/nodename.go", "internal/sys/clock/clock.go",
		"internal/sys/crashpoint/crashpoint.go"}
	qualifiedNames(t, func(file, name string) {
		if name == "context.WithValue" && !slices.Contains(allowed, file) {
			t.Errorf("%s: pass the value as an argument", file)
		}
	})
}

// A new context has the host name in place of the configured node name. These files use theirs only for plain I/O.
func TestAContextComesFromTheSite(t *testing.T) {
	allowed := strings.Fields(`cmd/zodbrepl/internal/site/ cmd/zodbrepl/internal/supervise/supervise.go
		cmd/zodbrepl/internal/runner/retry.go cmd/zodbrepl/internal/setup/worker/tasks.go incremental/backend/lock.go
		incremental/blob/finish.go incremental/hints/hints.go incremental/internal/blobcopy/directory.go
		incremental/repository/encrypted.go incremental/repository/readers.go restore/blobs_lacking.go
		restore/monitor/preflight.go transport/s3/bucket.go transport/sftp/
		fixtures/ internal/testing/ restore/restoretest/ scripts/ transport/placetest/`)
	qualifiedNames(t, func(file, name string) {
		isAllowed := slices.ContainsFunc(allowed, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
		if (name == "context.Background" || name == "context.TODO") && !isAllowed {
			t.Errorf("%s: use the caller's context, context.WithoutCancel or Site.Background", file)
		}
	})
}

// A result is full of foreign text: paths, host names, labels and the messages of servers.
func TestCommandsEscapeWhatTheyPrint(t *testing.T) {
	exempt := []string{"app/help.go", "supervise/supervise.go", "ui/screen.go"} // the screen escapes its rows
	qualifiedNames(t, func(file, name string) {
		ownText := slices.Contains(exempt, strings.TrimPrefix(file, "cmd/zodbrepl/internal/"))
		if name == "fmt.Fprintf" && strings.HasPrefix(file, "cmd/") && !ownText {
			t.Errorf("%s: use plain.Fprintf, so that no argument can begin a line", file)
		}
	})
}

// A container has another host name at each start. Only the network cares about it.
func TestTheNodeNameReplacesTheHostNameEverywhere(t *testing.T) {
	allowed := []string{"internal/sys/nodename/nodename.go", "cmd/zodbrepl/internal/web/web.go",
		"transport/ssh/config.go"}
	qualifiedNames(t, func(file, name string) {
		if name == "os.Hostname" && !strings.HasPrefix(file, "scripts/") && !slices.Contains(allowed, file) {
			t.Errorf("%s: use nodename.Get", file)
		}
	})
}

// A fact is a typed field of a hint, and no entry among its warnings. Only package hints knows the stored keys.
func TestFactsInAHintAreFields(t *testing.T) {
	productNodes(t, func(at token.Position, index *ast.IndexExpr) {
		dir := filepath.Dir(strings.TrimPrefix(at.Filename, "../../"))
		if lastName(index.X) == "Warnings" && dir != "incremental/hints" {
			t.Errorf("%s: add a field to a record of incremental/hints", at)
		}
	})
}

// The unit of the counts differs between file systems, and some report no size.
func TestOnlyDiskspaceReadsFreeSpace(t *testing.T) {
	names := strings.Fields("Statfs Fstatfs Statvfs Fstatvfs Getfsstat Bsize Frsize Bavail Bfree TotalSpace")
	productNodes(t, func(at token.Position, s *ast.SelectorExpr) {
		file := strings.TrimPrefix(at.Filename, "../../")
		isExempt := strings.HasPrefix(file, "internal/sys/diskspace/") || strings.HasPrefix(file, "scripts/")
		if slices.Contains(names, s.Sel.Name) && !isExempt {
			t.Errorf("%s: use internal/sys/diskspace instead of %s", at, s.Sel.Name)
		}
	})
}
