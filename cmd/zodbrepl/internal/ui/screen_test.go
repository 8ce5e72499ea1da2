package ui

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyATerminalGetsTheTextForTerminals(t *testing.T) {
	rows := []Row{{Label: "role", Text: "promoted", AtTerminal: "former master"}}
	require.Equal(t, "role       promoted\n", Screen{}.Text(rows))
	require.Equal(t, "role       former master\n", Screen{file: os.Stdin}.Text(rows))
}
