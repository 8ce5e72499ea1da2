package transport

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

func TestAPruneOnAnotherHostKnowsOfTheMastersDamage(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	record := finding.Open(t.Context(), m.g.Path(), nil)
	require.NoError(t, record.Add(t.Context(),
		finding.New(finding.DamagedObjects, finding.Broad, "", errors.New("x"))))
	m.backup(full)
	m.ship(dir)
	require.NoError(t, record.Clear(t.Context(), finding.DamagedObjects, finding.Broad)) // as seen from elsewhere
	for removed := range 2 {
		res, err := retention.Prune(t.Context(), backend.Dir(dir), retention.Options{Keep: retention.Keep{Last: 1}})
		require.NoError(t, err)
		require.Equal(t, removed, res.Chains[0].Removed)
		m.ship(dir)
	}
}

func TestTheDatOfATargetIsCompleteWhateverTheLengthOfTheOwn(t *testing.T) {
	for name, change := range map[string]func(lines []string) string{
		"it is truncated": func(lines []string) string { return lines[0] },
		"it is larger than MaxDat": func(lines []string) string {
			later := strings.Repeat("dir/", 1000) + lines[2]
			return strings.Join(lines, "") + strings.Repeat(later, repository.MaxDat/len(later)+1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			dat := repository.DatName(repository.StampOf(m.backup().File))
			m.backup()
			m.ship(string(dir))
			m.backup()
			want, err := os.ReadFile(m.repo.Path(dat))
			require.NoError(t, err)
			changed := change(strings.SplitAfter(string(want), "\n"))
			require.NoError(t, os.WriteFile(m.repo.Path(dat), []byte(changed), 0o644))
			m.ship(string(dir))
			got, err := os.ReadFile(dir.Path(dat))
			require.NoError(t, err)
			require.Equal(t, string(want), string(got))
		})
	}
}
