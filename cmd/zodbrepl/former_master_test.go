package main

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
)

// newSiteWithLostMaster returns a site whose master has reported damage to the target, and was then replaced by b. At
// the end of the cascade, out/ has the report too.
func newSiteWithLostMaster(t *testing.T, kind finding.Kind) *nightly {
	s := newNightly(t, "directory", "targets: [TARGET]")
	s.nights(2, 2, "backup --full")
	damage := finding.New(kind, finding.Thorough, s.data, errors.New("it is damaged"))
	require.NoError(t, finding.Open(hostContext(t), s.data, nil).Add(hostContext(t), damage))
	s.configure("keep-last: 1\nprune-targets: true\ntargets: [TARGET]") // its successor inherits no longer policy
	s.run(0, "ship")
	s.run(0, "ship -r TARGET --target out --all --node-name relay --prune-targets=false")

	s.run(0, "watch B --from TARGET --once --node-name b")
	require.NoError(t, errors.Join(os.RemoveAll("a"), os.RemoveAll("repo"), os.Mkdir("repo", 0o750)))
	s.run(0, "promote B --node-name b")
	s.data = "b/Data.fs"
	s.blobs = "b/blobs"
	s.configure("node-name: b\nkeep-last: 1\nprune: true\nprune-targets: true\nmax-age: 1000d\ntargets: [TARGET]")
	return s
}

func TestTheHoldForTheDamageOfALostMasterEndsWithAnExaminationOfItsSuccessor(t *testing.T) {
	for kind, isRefilled := range map[finding.Kind]bool{finding.DamagedData: true, finding.DanglingReferences: false} {
		t.Run(string(kind), func(t *testing.T) {
			s := newSiteWithLostMaster(t, kind)
			if !isRefilled { // the first backup takes nothing from the target
				s.run(0, "backup B -r repo --node-name b")
			}
			relay := func() {
				s.run(0, "ship -r TARGET --target out --node-name relay --prune-targets=false")
				s.run(0, "prune -r out --keep-last 1")
			}
			before := s.chains(s.dir)
			s.nights(1, 2, "backup --full")
			relay()
			s.nights(2, 2, "backup --full")
			relay()
			require.Subset(t, s.chains(s.dir), before, "the new master may have the same damage")
			require.Greater(t, len(s.chains("out")), len(before))

			s.run(0, "verify")
			warning := s.run(1, "check")
			require.Contains(t, warning, "had unrepaired damage before")
			s.run(0, stepIn(t, warning, "check-fs"))

			s.nights(1, 2, "backup --full")
			relay()
			for _, dir := range []string{"repo", s.dir, "out"} {
				require.Len(t, s.chains(dir), 1, dir)
			}
			s.run(0, "check")
		})
	}
}

func TestAMasterInheritsTheDamageThatItsRepositoryHasGotAsATarget(t *testing.T) {
	s := newSiteWithLostMaster(t, finding.DamagedObjects)
	require.NoError(t, errors.Join(os.Remove("repo"), os.CopyFS("repo", os.DirFS(s.dir))))
	s.configure("node-name: b\nkeep-last: 1\nprune: true\nmax-age: 1000d")
	require.Contains(t, s.run(1, "check"), "retire damaged-objects --discard", "it is still in the repository")

	s.nights(1, 2, "backup --full")
	require.Len(t, s.chains("repo"), 3)
	s.run(0, stepIn(t, s.run(1, "check"), "check-fs"))
	s.nights(1, 2, "backup --full")
	require.Len(t, s.chains("repo"), 1)
}
