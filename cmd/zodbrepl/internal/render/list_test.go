package render

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/repository"
)

func TestATerminalGetsFewerColumnsOfAChainAndItsBaseOnASecondLine(t *testing.T) {
	chain := repository.ListedChain{Chain: "new", Increments: []repository.ListedIncrement{{Base: "old"}}}
	var script, terminal strings.Builder
	PrintChain(ui.TableStyle{}, &script, chain)
	PrintChain(ui.TableStyle{IsTerminal: true}, &terminal, chain)
	require.Regexp(t, `^new\t([^\t]+\t){6}made by repozo  patch on old\n$`, script.String())
	require.Regexp(t, `^new\t([^\t]+\t){4}made by repozo\n\t{5}  patch on old\n$`, terminal.String())
}
