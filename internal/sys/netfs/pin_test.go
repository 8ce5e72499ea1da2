package netfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALocalFileIsPinnedOnlyIfItIsExported(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a b")
	path := filepath.Join(dir, "journal")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	defer func(real string) { exports = real }(exports)
	exports = filepath.Join(dir, "etab")

	require.NoError(t, os.WriteFile(exports, []byte("/proc\tbms2(rw)\n"), 0o600))
	require.Nil(t, Pin(path))

	require.NoError(t, os.WriteFile(exports, []byte(filepath.Dir(dir)+"/a\\040b\tbms2(rw)\n"), 0o600))
	f := Pin(path)
	require.NotNil(t, f)
	defer f.Close()
	require.NoError(t, f.Truncate(0), "it is open for writing")
}
