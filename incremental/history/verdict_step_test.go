package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestAnUnreadableLogKeepsTheStepOfAUsageError(t *testing.T) {
	v := Verdict{Rule: Unreadable, Err: fault.New(fault.Usage, "no key was given").Remedy("give the key")}
	require.Equal(t, "give the key", v.Next())
}
