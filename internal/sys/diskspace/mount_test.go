package diskspace_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/diskspace"
)

func TestAMountIsMissingOnlyIfTheDirectoryIsOnTheDiskBelow(t *testing.T) {
	type mount = diskspace.Mount
	earlier := mount{Dir: "/mnt/a/zodb", Point: "/mnt/a", ID: "1"}
	for name, c := range map[string]struct {
		now        mount
		missing    string
		isReplaced bool
	}{
		"the same disk":           {earlier, "", false},
		"the root disk":           {mount{Dir: "/mnt/a/zodb", Point: "/", ID: "2"}, "/mnt/a", false},
		"another disk":            {mount{Dir: "/mnt/a/zodb", Point: "/mnt/a", ID: "2"}, "", true},
		"a disk further down":     {mount{Dir: "/mnt/a/zodb", Point: "/mnt/a/zodb", ID: "2"}, "", true},
		"a disk without an id":    {mount{Dir: "/mnt/a/zodb", Point: "/mnt/a"}, "", false},
		"a link to another place": {mount{Dir: "/mnt/ab", Point: "/", ID: "2"}, "", true},
		"outside its container":   {mount{Dir: "/mnt/a/zodb", Point: "/", ID: "1"}, "", false},
		"an unknown disk":         {mount{}, "", false},
	} {
		require.Equal(t, c.missing, c.now.Missing(earlier), name)
		require.Equal(t, c.isReplaced, c.now.Replaces(earlier), name)
		require.Empty(t, c.now.Missing(mount{}), name)
	}
}
