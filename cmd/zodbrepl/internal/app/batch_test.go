package app

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
)

func TestAFailedJobStopsNoOtherAndTheGravestErrorCounts(t *testing.T) {
	failures := map[string]error{"a": fault.Busy, "b": fault.Corrupt, "c": fault.Gap}
	var stdout strings.Builder
	r := &Request{Stdout: &stdout, stderr: io.Discard, Options: &Common{}}
	for _, name := range []string{"a", "b", "c", "d"} {
		r.Jobs = append(r.Jobs, Job{Storage: name, Options: &Common{}})
	}

	run := Each(func(_ context.Context, _ *Common, out *ui.Console) error {
		fmt.Fprintln(out.Stdout, "ran")
		return failures[out.Storage]
	})
	require.ErrorIs(t, run(t.Context(), r), fault.Corrupt)
	require.Equal(t, "a:\nran\nb:\nran\nc:\nran\nd:\nran\n", stdout.String())
}
