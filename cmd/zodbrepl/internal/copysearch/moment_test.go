package copysearch

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// optionsFor returns the options of a command whose database has one copy besides its repository.
func optionsFor(repo, other backend.Dir) *app.Common {
	c := &app.Common{Repository: string(repo)}
	c.DB.Repository = site.Parse(string(repo))
	c.DB.Targets = []site.Address{site.Parse(string(other))}
	return c
}

// chosenCopy returns the copy that a command reads for a value of --at, and the log of the search.
func chosenCopy(ctx context.Context, c *app.Common, at string) (chosen, log string, err error) {
	var stderr strings.Builder
	err = WithMoment(ctx, c, at, &ui.Console{Stderr: &stderr}, func(source backend.Place, _ catalog.Moment) error {
		chosen = source.String()
		return nil
	})
	return chosen, stderr.String(), err
}

func TestAnotherCopyIsUsedOnlyIfTheRepositoryDoesNotHaveTheRecoveryPoint(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(2)
	older := p.Newest().LastTID.String()
	p.Grow(2)
	p.Backup()
	newer := p.Newest().LastTID.String()
	repo, other, foreign := p.Shipped, p.Repo, restoretest.NewPair(t)
	for range 3 {
		foreign.Step(2)
	}

	for _, c := range []struct {
		name, at    string
		isTyped     bool
		other, want backend.Dir
	}{
		{"the repository has the transaction", older, false, other, repo},
		{"only the copy has the transaction", newer, false, other, other},
		{"the copy has the newest recovery point", "latest", false, other, other},
		{"with -r, latest means that repository", "latest", true, other, repo},
		{"a copy of another database is never used", "latest", false, foreign.Repo, repo},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := optionsFor(repo, c.other)
			o.IsRepositoryTyped = c.isTyped
			chosen, log, err := chosenCopy(t.Context(), o, c.at)
			require.NoError(t, err)
			require.Equal(t, c.want.String(), chosen)
			require.Equal(t, c.want != repo, strings.Contains(log, "using another copy"), log)
		})
	}
}

func TestAMissingNameIsAGapOnlyIfEveryCopyWasRead(t *testing.T) {
	repo, other := backend.Dir(t.TempDir()), backend.Dir(t.TempDir())
	_, _, err := chosenCopy(t.Context(), optionsFor(repo, other), "name:release")
	require.ErrorIs(t, err, fault.Gap)

	_, _, err = chosenCopy(t.Context(), optionsFor(repo, other+"/unmounted"), "name:release")
	require.ErrorContains(t, err, "/unmounted")
	require.NotErrorIs(t, err, fault.Gap)
}
