package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/restoretest"
)

// writeZEOConf writes dir/zeo.conf with the storages 1, 2 and so on.
func writeZEOConf(t *testing.T, dir string, files ...string) string {
	t.Setenv("ZODBREPL_MIN_FREE", "1M")
	text := ""
	for i, file := range files {
		text += fmt.Sprintf("<filestorage %d>\npath %s\n</filestorage>\n", i+1, strings.ReplaceAll(file, "$", "$$"))
	}
	require.NoError(t, os.WriteFile(dir+"/zeo.conf", []byte(text), 0o644))
	return dir + "/zeo.conf"
}

// printedCommands returns the commands in the output of init, for this host and for the standby.
func printedCommands(output string) (commands [2][]string) {
	_, steps, _ := strings.Cut(output, "on this host:")
	for i, part := range strings.Split(steps, "On the standby:") {
		for line := range strings.Lines(part) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				commands[i] = append(commands[i], line)
			}
		}
	}
	return commands
}

func typeCommand(t *testing.T, line string) string {
	out, err := exec.Command("sh", "-c", line).CombinedOutput()
	require.NoError(t, err, "%s: %s", line, out)
	return string(out)
}

// typeService runs a command line until a file has matched each pattern.
func typeService(t *testing.T, line string, patterns ...string) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec "+line)
	require.NoError(t, cmd.Start())
	for _, pattern := range patterns {
		require.Eventually(t, func() bool {
			found, _ := filepath.Glob(pattern)
			return found != nil
		}, patience, 10*time.Millisecond, line)
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	_ = cmd.Wait() // the signal may interrupt its work
}

func TestTheCommandsThatInitPrintsMakeAPair(t *testing.T) {
	for _, kind := range []string{"shared directory", "sftp"} {
		t.Run(kind, func(t *testing.T) {
			p := newPair(t, sshtest.Options{})
			host, target := t.TempDir()+`/it's "a": ${b}, #é {c}`, p.server.Dir
			if kind == "sftp" {
				target = p.url()
			}
			install := func() string {
				require.NoError(t, os.Mkdir(host, 0o755))
				return writeZEOConf(t, host, host+"/Data.fs")
			}
			conf := install()
			require.NoError(t, grow(host+"/Data.fs", true, 3, 300, "", false))
			out, err := exec.Command("zodbrepl", "init", conf, "-r", host+"/repo", "--target", target,
				"-o", host+"/z.yaml").CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.NotContains(t, string(out), "prune-targets is off")
			commands := printedCommands(string(out))
			here, standby := commands[0], commands[1]
			typeService(t, here[0], p.server.Dir+"/log/00001-*1", p.server.Dir+"/zodbrepl.site")
			require.Regexp(t, `(?s)role +master.*verification: never`, typeCommand(t, here[1]))
			require.NotRegexp(t, "has not been", typeCommand(t, here[1]))
			require.Regexp(t, "(?s)has not been found complete.*has not been verified",
				typeCommand(t, "ZODBREPL_NOW=2100-01-01T00:00:00Z "+here[1]))

			require.NoError(t, os.Rename(host, host+".master"))
			install()
			again := typeCommand(t, strings.Replace(standby[0], " DIR ", " "+p.server.Dir+" ", 1))
			require.Equal(t, [2][]string{standby[1:]}, printedCommands(again))
			typeService(t, standby[1], host+"/Data.fs")
			require.Regexp(t, `role +standby`, typeCommand(t, standby[2]))
			typeCommand(t, standby[3])
			isSame := func(f string) bool { return exec.Command("cmp", host+f, host+".master"+f).Run() == nil }
			require.True(t, isSame("/Data.fs"))
			require.Equal(t, kind != "sftp", isSame("/z.yaml"))
		})
	}
}

func TestTheQueueOfTheServerReachesThePromotionAndItsAgeIsAWarning(t *testing.T) {
	inEmptyDirectory(t, "site", "target", "elsewhere")
	here, err := os.Getwd()
	require.NoError(t, err)
	data := here + "/site/Data.fs"
	require.NoError(t, grow(data, true, 3, 300, "", false))
	conf := writeZEOConf(t, here+"/elsewhere", data)
	storage := string(restoretest.Read(t, conf))
	require.NoError(t, os.WriteFile(conf, []byte("<zeo>\ninvalidation-queue-size 120\n</zeo>\n"+storage), 0o644))
	success(t, "init", conf, "-r", here+"/repo", "--target", here+"/target", "-o", "z.yaml")
	t.Setenv("ZODBREPL_CONFIG", here+"/z.yaml")
	success(t, "backup")

	age := []byte("<zeo>\ninvalidation-age 600\n</zeo>\n" + storage)
	require.NoError(t, os.WriteFile("site/zeo.conf", age, 0o644))
	out, _ := exec.Command("zodbrepl", "check").CombinedOutput()
	require.Regexp(t, `WARNING - .*site/zeo.conf has invalidation-age`, string(out))

	require.NoError(t, os.RemoveAll("site"))
	require.NoError(t, os.Mkdir("site", 0o755))
	success(t, "watch", "--once", "--from", "target", "--storage", "main")
	success(t, "promote")
	require.Equal(t, 120, bytes.Count(restoretest.Read(t, data), []byte(clientcache.Description)))
}

func TestInitNamesTheDirectoriesThatAnSFTPServerNeeds(t *testing.T) {
	p, dir := newPair(t, sshtest.Options{}), t.TempDir()
	for _, name := range []string{"/a.fs", "/b.fs"} {
		require.NoError(t, grow(dir+name, true, 1, 300, "", false))
	}
	args := []string{"init", writeZEOConf(t, dir, dir+"/a.fs", dir+"/b.fs"), "-r", "new", "-o", "z.yaml",
		"--target", p.url() + "/?keep-last=3"}
	stdout, _ := p.run(1, args...)
	for _, name := range []string{"/main", "/2"} {
		require.Contains(t, stdout, "mkdir -p "+p.server.Dir+name)
		require.NoError(t, os.Mkdir(p.server.Dir+name, 0o755))
	}
	p.run(0, args...)
}

func TestInitAsRootPreparesAndTestsForTheOwner(t *testing.T) {
	a := newAccounts(t, 0o077)
	conf := writeZEOConf(t, a.dir, a.path("one/Data.fs"))
	asRoot := func(code int, options string) string {
		cmd := a.command(t.Context(), 0, "init "+conf+" "+options)
		cmd.Env = append(cmd.Env, "ZODBREPL_MIN_FREE=1M")
		out, _ := cmd.CombinedOutput()
		require.Equal(t, code, cmd.ProcessState.ExitCode(), "%s", out)
		return string(out)
	}
	for _, dir := range []string{"share", "empty", "private"} {
		require.NoError(t, os.Mkdir(a.path(dir), 0o700))
	}
	const options = "-r backups/zodb --target share -o etc/z.yaml"
	require.Contains(t, asRoot(1, options), "CRITICAL for the user 12345")
	require.NoError(t, os.Chmod(a.path("share"), 0o755))
	require.Contains(t, asRoot(1, options), "CRITICAL for the user 12345", "a master must write to its target")
	require.NoError(t, os.Chown(a.path("share"), zope, zope))
	out := asRoot(0, options)
	require.Contains(t, out, "OK for the user 12345")

	require.Contains(t, asRoot(0, "-r empty -o empty.yaml"), "belonged to root, and was given to 12345")
	require.Contains(t, asRoot(1, "-r empty -o private/z.yaml"), "UNKNOWN for the user 12345")
	require.Contains(t, asRoot(1, "-r private -o used.yaml"), "CRITICAL", "a directory with files keeps its owner")
	typeService(t, printedCommands(out)[0][0], a.path("share/log/00001-*1"))
}

// dieAtPoint runs a command up to its nth crash point, and returns that.
func dieAtPoint(t *testing.T, n int, args []string) (point any) {
	ctx := crashpoint.With(t.Context(), func(point string) {
		if n--; n == 0 {
			panic(point)
		}
	})
	defer func() { point = recover() }()
	require.FailNow(t, "it did not die", "%v", reviewed(ctx, args, io.Discard, io.Discard))
	return nil
}

func TestAnInitThatDiesAnywhereIsFinishedByTheNext(t *testing.T) {
	for last := 1; ; last++ {
		dir, share := t.TempDir(), t.TempDir()
		args := []string{"zodbrepl", "init", writeZEOConf(t, dir, dir+"/a.fs", dir+"/b.fs"), "-r", dir + "/repo",
			"--target", share, "-o", dir + "/z.yaml", "--json"}
		for _, name := range []string{"/a.fs", "/b.fs"} {
			require.NoError(t, grow(dir+name, true, 1, 300, "", false))
		}
		point := dieAtPoint(t, last, args)
		var out bytes.Buffer
		require.Zero(t, run(args, &out, &out), "%s: %s", point, &out)
		var result struct{ Level string }
		require.NoError(t, json.Unmarshal(out.Bytes(), &result))
		require.Equal(t, "OK", result.Level, "%s: %s", point, &out)
		require.Empty(t, typeCommand(t, "find "+dir+" "+share+" -name '*.tmp'"), point)
		if point == "init: configuration written" {
			return
		}
	}
}

func TestInitKeepsAFileThatAppearsMeanwhile(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, grow(dir+"/a.fs", true, 1, 300, "", false))
	path := dir + "/z.yaml"
	ctx := crashpoint.With(context.Background(), func(point string) {
		if point == "init: before the configuration" {
			require.NoError(t, os.WriteFile(path, []byte("# mine"), 0o644))
		}
	})
	args := []string{"zodbrepl", "init", writeZEOConf(t, dir, dir+"/a.fs"), "-r", dir + "/repo", "-o", path}
	require.Equal(t, 1, reviewed(ctx, args, io.Discard, io.Discard))
	require.Equal(t, "# mine", typeCommand(t, "cat "+path))
}
