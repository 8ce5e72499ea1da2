package live_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/transport/live"
	"zodbrepl/transport/placetest"
)

func TestALiveBackupRefusesATargetWithoutAnAbilityBeforeItWrites(t *testing.T) {
	for _, missing := range []backend.Abilities{backend.CanAppend, backend.CanRename, backend.CanCreateExclusively} {
		simulated(t, func(t *testing.T, s *site) {
			s.o.Targets[0].Place = placetest.Without(s.target, missing)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := live.Run(ctx, s.o)
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.EqualError(t, err, s.target.String()+" cannot "+missing.String()+", which a live backup needs")
			for _, dir := range []backend.Dir{s.o.Repository, s.target} {
				entries, err := os.ReadDir(string(dir))
				require.NoError(t, err)
				require.Empty(t, entries)
			}
		})
	}
}
