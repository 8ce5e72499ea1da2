package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStandbyFollowsNoLogThatEndsBeforeTheEpochItHasJoined(t *testing.T) {
	log := Sight{Known: true, Epochs: []Epoch{{Head: Ref{Name: Name{1, 1}}}}}
	for _, q := range []Question{Watch, Rejoin} {
		require.Equal(t, StaleSource, Judge(q, View{Node: Node{Role: Standby, Joined: 2}, Log: log}).Rule)
		require.NotEqual(t, StaleSource, Judge(q, View{Node: Node{Role: Standby, Joined: 1}, Log: log}).Rule)
	}
}
