package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
)

func TestTheUsesOfAClassAreCountedUntilNoneIsLeft(t *testing.T) {
	s := newContentSite(t, "directory")
	used := s.store(graphtest.Item(pageOID, "\x1b[2J\n50", graphtest.Raw("caddon\nIMark\u202e\n")))
	s.run(0, "backup")

	out := s.run(0, "find --class addon --scratch missing")
	require.Regexp(t, `(?s)1 record with a class whose name begins with addon\n.* 1 +1 +0 +0 +0 +addon.IMark.*`+
		`\n0x3 +content +value +/docs/page +addon.IMark`, out)
	require.NotRegexp(t, "\x1b|\u202e|\n50", out)
	require.Contains(t, s.run(0, "find --class addon. /docs/a.pdf"),
		"0 records with the class or module addon\noutside /docs/a.pdf: 1 record\n")
	require.Contains(t, s.run(0, "find --class imark"), "similar name, such as:\n  addon.IMark")
	require.Contains(t, s.run(0, "find --class Item"), "records with a class named Item\n")
	require.Contains(t, s.run(0, "find --class ZODB.POSException.StateLoadError"), "the name of an exception")
	logged, err := exec.Command("zodbrepl", "find", "--class", "ERROR Couldn't load state for addon.X 0x03").Output()
	require.NoError(t, err)
	require.Regexp(t, `(?s)with the class or module addon.X\n.*show --oid 0x03`, string(logged))
	for _, line := range []string{"find --class addon", "find --class none", "find --class addon /docs"} {
		require.NoError(t, checkJSON("find", []byte(s.run(0, line+" --json"))), line)
	}

	s.store(graphtest.Item(pageOID))
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	require.Contains(t, s.run(0, "find --class addon --scratch missing"), "\n0 records with")
	require.NoError(t, os.Remove(s.data))
	require.Contains(t, s.run(0, "find --class addon --at "+used.String()), "\n1 record with")
}

func TestASearchForAClassThatCannotReadAllIsNoZero(t *testing.T) {
	s := newContentSite(t, "directory")
	s.store(fixtures.Record{OID: pageOID, Data: []byte(".e secret")})
	require.Regexp(t, `(?s)incomplete: .*/docs/page: cannot read`, s.run(1, "find --class addon"))

	s.store(fixtures.Record{OID: pageOID, Data: []byte("damaged")})
	require.NotContains(t, s.run(4, "find --class addon"), "\n0 records")
}

func TestASearchForAClassRefusesWhatItWouldNotUse(t *testing.T) {
	s := newContentSite(t, "directory")
	require.Contains(t, s.run(2, "find --class= text"), "is not the name of a class")
	require.Contains(t, s.run(2, "find --class addon text /docs"), "takes no TEXT")
	require.Contains(t, s.run(2, "find --class addon --since yesterday"), "cannot be used with --class")
}
