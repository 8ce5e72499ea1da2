package main

import (
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// failedBack returns a site whose clock stands, and whose first master has rejoined without applying anything.
func failedBack(t *testing.T) *offsite {
	s := newOffsite(t, "encrypted directory")
	t.Setenv("ZODBREPL_NOW", time.Now().UTC().Format(time.RFC3339))
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "promote B --from READ")
	s.run(0, "backup B -r b/repo --target WRITE")
	s.run(0, "rejoin A --from READ")
	s.run(0, "watch --once A --from READ")
	return s
}

func TestAHostThatHasRejoinedTakesNoNameOfTheOtherMaster(t *testing.T) {
	s := failedBack(t)
	s.run(0, "promote A --from READ")
	s.upload(2, "more")
	s.run(0, "backup A -r repo --target WRITE")
}

// The repository has an entry of the same number as the target, which only closes the epoch.
func TestAFileOfTheMasterInBetweenIsNotQuarantined(t *testing.T) {
	s := failedBack(t)
	state := regexp.MustCompile(`"stamp": ?"[^"]*",`).ReplaceAll(s.read("a/Data.fs.zodbrepl"), nil)
	require.NoError(t, os.WriteFile("a/Data.fs.zodbrepl", state, 0o640)) // as the rejoin of a release has left it
	s.run(0, "promote A --from READ")
	s.upload(2, "more")
	require.Contains(t, s.run(4, "backup A -r repo --target WRITE"), "belongs to the entry 00002-0000000001")
	s.run(0, "backup A -r repo --target WRITE --full")
	s.run(0, "verify -r READ")
}
