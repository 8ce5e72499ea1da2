//go:build interop

package zconfig

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/internal/zconfig"
	"zodbrepl/scripts/interop/built"
)

var binary string

func TestMain(m *testing.M) { built.Main(m, "../../..", &binary) }

const server = "%import zc.zlibstorage\n<zeo>\naddress 8100\n</zeo>\n"

func write(t *testing.T, path, text string) string {
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// run returns a decoder of the output of a program that runs in dir.
func run(t *testing.T, dir, program string, args ...string) *json.Decoder {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	return json.NewDecoder(bytes.NewReader(out))
}

func python(t *testing.T, dir, mode string, files ...string) *json.Decoder {
	here, err := os.Getwd()
	require.NoError(t, err)
	return run(t, dir, filepath.Join(here, "../../../.venv/bin/python"),
		append([]string{here + "/storages.py", mode}, files...)...)
}

// compare requires that both readers refuse a text, or find the same storages. It counts the accepted texts.
func compare(t *testing.T, dir string, texts []string) (accepted int) {
	t.Setenv("Site", "from $the environment")
	var files []string
	for i, text := range texts {
		files = append(files, write(t, fmt.Sprintf("%s/%d.conf", dir, i), server+text))
	}
	answers := python(t, t.TempDir(), "read", files...)
	for i, file := range files {
		var theirs, ours [][]string
		require.NoError(t, answers.Decode(&theirs))
		var all []zconfig.Storage
		root, err := zconfig.Read(file, os.LookupEnv)
		if err == nil {
			all, err = root.Storages()
		}
		for _, st := range all {
			ours = append(ours, []string{st.Name, st.Data.Text, st.Blobs.Text})
		}
		if require.Equal(t, theirs, ours, "%q: %v", texts[i], err); err == nil {
			accepted++
		}
	}
	return accepted
}

func TestWrittenFilesAreReadAsByZConfig(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a %41#é")
	const plain = "<filestorage>\npath a\n</filestorage>\n"
	elsewhere := write(t, t.TempDir()+"/abs.conf", plain)
	write(t, dir+"/sub dir/outer", "%include ../100%")
	write(t, dir+"/100%", plain)
	write(t, dir+"/end", "</filestorage>")
	require.NoError(t, os.Symlink(filepath.Dir(elsewhere), dir+"/link"))
	good := []string{
		"%include sub dir/outer", "%include sub%20dir/outer", "%include link/../100%25",
		"%include " + elsewhere, "%include file://" + elsewhere, "%include FILE:" + elsewhere,
		"%define a 1\n%define A 1\n%define empty\n" + plain,
		"<filestorage>\npath(a) # b\n</filestorage >", "<filestorage É>\npath \"a\"\rb\nblob-dir\n</filestorage>",
	}
	require.Equal(t, len(good), compare(t, dir, good))
	require.Zero(t, compare(t, dir, []string{
		"%include 100%#a", "%include gone", "%include\n" + plain, "<filestorage>\npath a\n%include end",
		"%DEFINE a 1\n" + plain, "% define a 1\n" + plain, "%define a-b 1\n" + plain,
		"%define a $$\n%define a $$\n" + plain, "<filestorage/>", "< filestorage>\npath a\n</filestorage>",
		"<filestorage 1>\npath a\n</filestorage 1>", "<filestorage> # a\npath a\n</filestorage>",
		"<filestorage>\npath $Site\n</filestorage>", "<filestorage>\npath $(sITE)\n</filestorage>",
		"<filestorage>\npath a\nPath a\n</filestorage>",
	}))
}

// generator writes random files, some of them with mistakes of syntax.
type generator struct {
	*rand.Rand
	t   *testing.T
	dir string
}

func (g generator) pick(of ...string) string { return of[g.IntN(len(of))] }

func (g generator) anyCase(word string) string {
	return g.pick(word, strings.ToUpper(word), strings.ToUpper(word[:1])+word[1:])
}

func (g generator) line(words ...string) string {
	text := g.pick("", "  ", "\t") + strings.Join(words, g.pick(" ", "\t ", "\u00a0", "\x1c")) +
		g.pick("\n", "\r\n", " \n\n", "\n # <a> $\n")
	if g.IntN(100) == 0 {
		text += g.pick("<", "<>", "</>", "(", "%", "%define 1 a", "%define A other", "</filestorage>") + "\n"
	}
	return text
}

func (g generator) value() string {
	text := "v"
	for range g.IntN(5) {
		text += g.pick("x", " ", "é", "#", "<", ">", "%", "(", "}", "'", "\\", "$$", "$a.", "${A}", "$(Site)")
		if g.IntN(20) == 0 {
			text += g.pick("$", "$a", "${a", "$(Site", "$b_1", "${B_1}", "$1", "${}")
		}
	}
	return text
}

func (g generator) storage(name string, hasBlobs bool) string {
	kind, body := g.pick("filestorage", "filestorage", "blobstorage", "zlibstorage", "serverzlibstorage"), ""
	if kind == "blobstorage" && hasBlobs {
		kind = "filestorage"
	}
	if kind == "blobstorage" || kind == "filestorage" && !hasBlobs && g.IntN(2) == 0 {
		body, hasBlobs = g.line(g.anyCase("blob-dir"), g.value()), true
	}
	if kind == "filestorage" {
		body += g.line(g.anyCase("path"), g.value())
	} else {
		body += g.storage(g.pick("", "inner"), hasBlobs)
	}
	if g.IntN(4) == 0 {
		body = g.line("%include", filepath.Base(write(g.t, fmt.Sprintf("%s/part %x", g.dir, g.Uint64()), body)))
	}
	return g.line("<"+g.anyCase(kind), name+">") + body + g.line("</"+g.anyCase(kind)+">")
}

func TestRandomFilesAreReadAsByZConfig(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(testkit.Seed(t), 0)), t, t.TempDir()}
	texts := make([]string, testkit.Size(300, 3000))
	for i := range texts {
		texts[i] = g.line("%define", g.anyCase("a"), g.pick("", "a b", "$$a")) + g.line("%define", "b_1", g.value())
		for _, name := range []string{g.pick("", "1"), "Catalog", "a.b"}[:1+g.IntN(3)] {
			texts[i] += g.storage(name, false)
		}
	}
	accepted := compare(t, g.dir, texts)
	require.Greater(t, accepted, len(texts)/4)
	require.Less(t, accepted, len(texts))
}

func TestInitConfiguresTheFilesThatZEOOpens(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	for _, name := range []string{"start/var", "etc/var", "home", "far/away"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o755))
	}
	require.NoError(t, os.Symlink(dir+"/far/away", dir+"/link"))
	t.Setenv("HOME", dir+"/home")
	t.Setenv("ZODBREPL_MIN_FREE", "1M")
	conf := write(t, dir+"/etc/zeo.conf", server+"%define top "+dir+`
		<filestorage relative>
			path var/Data.fs
			blob-dir var/blobs
		</filestorage>
		<filestorage home>
			path ~/Data.fs
			blob-dir ~/blobs
		</filestorage>
		<blobstorage tilde>
			blob-dir ~/literal
			<filestorage>
				path Data.fs
			</filestorage>
		</blobstorage>
		<serverzlibstorage linked>
			<filestorage>
				path $top/link/Data.fs
				blob-dir $top/home/../blobs
			</filestorage>
		</serverzlibstorage>`)
	var theirs, ours [][]string
	require.NoError(t, python(t, dir+"/start", "open", conf).Decode(&theirs))
	var result struct {
		Configured []struct {
			Data  string
			Blobs string `json:"blobs_path"`
		}
	}
	require.NoError(t, run(t, dir+"/start", binary, "init", conf, "-r", "repo", "-o", "z.yaml", "--json").
		Decode(&result))
	for _, db := range result.Configured {
		data, err := filepath.EvalSymlinks(db.Data)
		require.NoError(t, err)
		ours = append(ours, []string{data, db.Blobs})
	}
	require.Equal(t, theirs, ours)
}
