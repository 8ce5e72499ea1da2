package transport

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A recovery refuses a chain whose .dat lists a delta that is missing, and repozo -V fails.
func TestADatNeverListsADeltaThatHasNotArrived(t *testing.T) {
	for name, stale := range map[string]func(m *master){
		"nothing is stale":     func(*master) {},
		"deltas are stale":     func(m *master) { m.backup(); m.backup() },
		"a new chain is stale": func(m *master) { m.backup(); m.backup(full); m.backup() },
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.backup()
			other := m.twin()
			stale(m)
			relay := m.twin()
			m.ship(dir)
			other.now = m.now
			other.promote()
			other.backup()
			other.backup()
			other.ship(string(relay.repo))

			var wrong []string
			_, err := relay.through(t.Context(), dir, &faulty{before: func(string) {
				wrong = append(wrong, wronglyListed(dir)...)
			}})
			require.NoError(t, err)
			require.Empty(t, wrong)
			relay.same(dir)
		})
	}
}

// wronglyListed returns the lines of deltas whose file is missing, or which do not continue the line before.
func wronglyListed(dir string) (wrong []string) {
	dats, _ := filepath.Glob(filepath.Join(dir, "*.dat"))
	for _, dat := range dats {
		content, _ := os.ReadFile(dat) // it may have been quarantined
		var file string
		var start, end, before int64
		for line := range strings.Lines(string(content)) {
			_, err := fmt.Sscan(line, &file, &start, &end)
			if err == nil && start > 0 {
				_, err = os.Stat(filepath.Join(dir, file))
			}
			if err != nil || start != before {
				wrong = append(wrong, line)
			}
			before = end
		}
	}
	return wrong
}
