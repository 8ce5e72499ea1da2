package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
)

func TestARecoveryWithTheMagicOfPython2SaysHowToCorrectIt(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("repo", 0o755))
	require.NoError(t, grow("Data.fs", true, 2, 300, "", false))
	want := restoretest.Read(t, "Data.fs")
	rewrite(t, "Data.fs", "FS30", "FS21")
	success(t, "backup", "-f", "Data.fs", "-r", "repo")
	code, said := outcome("recover", "-r", "repo", "-o", "my Data.fs")
	require.Zero(t, code, said)
	typeStep(t, said, "printf")
	require.Equal(t, want, restoretest.Read(t, "my Data.fs"))
}
