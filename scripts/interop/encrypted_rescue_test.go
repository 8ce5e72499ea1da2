//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/runbook"
)

func rescueScript(t *testing.T) (script string) {
	for _, step := range runbook.Steps(t, filepath.Join(root, "docs/rescue.md"), "Recovery without zodbrepl") {
		script += step.Command + "\n"
	}
	return script
}

// unencrypted changes the script as the runbook says for a target without encryption.
func unencrypted(script string) string {
	return strings.ReplaceAll(script, "age -d -i recovery.key", "cat")
}

// runRescue runs a script in dir, with a Python that has only its standard library.
func runRescue(t *testing.T, dir, script string) (string, error) {
	cmd := exec.Command("bash", "-c", `python3() { "$0" -I -S "$@"; }; `+script, python(t, ".venv"))
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestTheRealAgeRecoversADatabaseWithoutBlobs(t *testing.T) {
	t.Parallel()
	data, rescue := fixturetest.Copy(t, "plain.fs"), t.TempDir()
	_, url, _ := encryptedTarget(t, rescue)
	zodbrepl(t, "backup", "-f", data, "-r", t.TempDir(), "--target", url)
	out, err := runRescue(t, rescue, "python3() { false; }\n"+rescueScript(t))
	require.NoError(t, err, "%s", out)
	want, err := os.ReadFile(data)
	require.NoError(t, err)
	sameBytes(t, want, filepath.Join(rescue, "Data.fs"), "the recovered Data.fs")
}

func TestTheRunbookRecoversThroughPatches(t *testing.T) {
	t.Parallel()
	for _, codec := range testkit.Size([]string{"gzip"}, []string{"gzip", "zstd"}) {
		t.Run(codec, func(t *testing.T) {
			t.Parallel()
			p, repo, sealed, open := newPeer(t, ".venv"), t.TempDir(), t.TempDir(), t.TempDir()
			_, url, _ := encryptedTarget(t, sealed)
			data, plainURL := filepath.Join(t.TempDir(), "Data.fs"), withPatches(mkdir(t, open, "target"))
			for _, steps := range []string{testkit.Size("ballast", "big"), "plain undo", "pack", "plain",
				"delete pack undo", "plain"} {
				p.grow(data, strings.Fields(steps)...)
				zodbrepl(t, "backup", "-f", data, "-r", repo, "--codec", codec, "--target", url+"&patches=yes",
					"--target", plainURL)
			}
			out, err := runRescue(t, sealed, rescueScript(t))
			require.NoError(t, err, out)
			require.Len(t, patchesIn(t, filepath.Join(sealed, "plain")), 2)
			sameBytes(t, bytesOf(t, data), filepath.Join(sealed, "Data.fs"), "the recovered Data.fs")
			if !testing.Short() {
				rescueFailsOnDamage(t, open)
			}
		})
	}
}

// rescueFailsOnDamage needs an unencrypted target with a whole file and two patches; a harm has them as $1 to $3.
func rescueFailsOnDamage(t *testing.T, intact string) {
	const overwrite = " | dd conv=notrunc bs=1 of=$3 "
	for _, c := range []struct{ name, harm, want string }{
		{"no whole file", "rm $1", "no whole full backup"},
		{"no delta of the base", "rm $(ls target/*.delta* | head -n 1)", "cannot apply"},
		{"no patch of the base", "rm $2", "cannot apply"},
		{"a truncated patch", "truncate -s -3 $3", "cannot apply"},
		{"another size", "printf x" + overwrite + "seek=8", "wrong size"},
		{"another hash", "printf xxxxxxxx" + overwrite + "seek=16", "wrong size or hash"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			copyTree(t, intact, dir)
			out, err := runRescue(t, dir, "set -- target/*.fsz*; "+c.harm+"\n"+unencrypted(rescueScript(t)))
			require.Error(t, err)
			require.Contains(t, out, c.want)
			require.NoFileExists(t, filepath.Join(dir, "Data.fs"))
		})
	}
}
