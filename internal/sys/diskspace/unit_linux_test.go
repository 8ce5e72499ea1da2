package diskspace

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestCountsBecomeBytesOrStayUnknown(t *testing.T) {
	const most = math.MaxInt64 / 4096 * 4096
	for name, c := range map[string]struct {
		st         unix.Statfs_t
		size, free int64
	}{
		"virtiofs":          {unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 10, Bavail: 2}, 40960, 8192},
		"only a block size": {unix.Statfs_t{Bsize: 512, Blocks: 10, Bavail: 2}, 5120, 1024},
		"a full disk":       {unix.Statfs_t{Frsize: 512, Blocks: 10}, 5120, 0},
		"less than nothing": {unix.Statfs_t{Frsize: 512, Blocks: 10, Bavail: math.MaxUint64}, 5120, 0},
		"no limit":          {unix.Statfs_t{Frsize: 4096, Blocks: math.MaxUint64, Bavail: math.MaxUint64}, most, most},
		"ramfs":             {unix.Statfs_t{Bsize: 4096, Frsize: 4096}, 0, -1},
		"no unit":           {unix.Statfs_t{Blocks: 10}, 0, -1},
	} {
		disk := diskOf(&c.st)
		require.Equal(t, Disk{Size: c.size, Free: c.free, Files: -1}, disk, name)
		require.Equal(t, c.free == 0, disk.Lacks(1), name)
	}
}
