package daemon

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/monitor"
)

func TestAWatchThatStartsTheServerAfterAHandoverHasNoTrouble(t *testing.T) {
	for reason, isTrouble := range map[string]bool{monitor.ReasonStopping: false, monitor.ReasonBehind: true} {
		trouble, _ := troubleOf(monitor.Report{Reason: reason}, time.Minute, time.Time{})
		require.Equal(t, isTrouble, trouble != nil, reason)
	}
}
