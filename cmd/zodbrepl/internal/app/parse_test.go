package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnArgumentInBracketsIsOptional(t *testing.T) {
	c := Command{Arguments: []string{"A", "[B|C]"}}
	require.Equal(t, []bool{false, true, true, false}, []bool{c.Takes(0), c.Takes(1), c.Takes(2), c.Takes(3)})
}

func TestTheCommandsOfOtherToolsLeadToCommandsThatExist(t *testing.T) {
	for _, meant := range pairsIn(foreignCommands) {
		require.Contains(t, listedCommands(), meant)
	}
}
