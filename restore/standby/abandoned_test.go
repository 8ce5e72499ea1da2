package standby_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestCommitsThatAnEarlierPromotionHasLeftAreAFindingOnce(t *testing.T) {
	for name, c := range map[string]struct{ isOld, isAway, noDrain bool }{
		"the copy has missed both promotions":    {isAway: true},
		"it returns before the second":           {},
		"it had the first":                       {isOld: true},
		"it had the first, and nothing is taken": {isOld: true, noDrain: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := withSecondTarget(t)
			p.stepSecond()
			p.PromoteAnother("other")
			if c.isOld {
				require.NoError(t, restoretest.Carry(p.Shipped, p.second))
			}
			_, err := p.Watch()
			require.NoError(t, err)
			_, err = p.Promote(p.options, func(o *standby.PromoteOptions) {
				if o.NoDrain = c.noDrain; c.isAway {
					o.Copies[0].Place = p.second + "-missing"
				}
			})
			require.NoError(t, err)

			examine := func() standby.AbandonedResult {
				left := standby.FindAbandoned(t.Context(), p.Data, p.State(), nil, p.Shipped, p.second)
				require.Empty(t, left.Unread)
				require.Equal(t, c.isOld, left.Finding == nil)
				if !c.isOld {
					require.Contains(t, fault.Next(left.Finding.Err()), "--at "+p.G.LastTID().String())
				}
				return left
			}
			examine()
			p.MustBackupInto(p.Shipped)
			require.NoError(t, restoretest.Carry(p.Shipped, p.second))
			examine().Keep(t.Context(), nil)
			require.Nil(t, standby.FindAbandoned(t.Context(), p.Data, p.State(), nil, p.Shipped, p.second).Finding)
		})
	}
}
