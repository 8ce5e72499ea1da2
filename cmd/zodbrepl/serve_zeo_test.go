package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

func TestTheSectionForZopeUnpacksACompressedDatabase(t *testing.T) {
	for name, want := range map[string]bool{"plain.fs": false, "blobs-zlib.fs": true} {
		data := filepath.Join(sources, "fixtures/data", name)
		p := start(t, "serve", "-f", data, "--zeo", "127.0.0.1:0")
		addressOf(t, p)
		require.Zero(t, p.stop(t, os.Interrupt))
		for _, line := range []string{"%import zc.zlibstorage\n", "<zlibstorage base>\n", "</zlibstorage>\n"} {
			require.Equal(t, want, strings.Contains(p.stderr.String(), line), "%s: %s", name, line)
		}
	}
}

func TestTheSectionForZopeFollowsTheOptionsOfTheLog(t *testing.T) {
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, grow(data, true, 1, 300, "", false))
	logOf := func(option string) string {
		socket := filepath.Join(t.TempDir(), "s")
		p := start(t, "serve", "-f", data, "--zeo", socket, option)
		until(t, "the socket", func() bool {
			_, err := os.Stat(socket)
			return err == nil
		})
		require.Zero(t, p.stop(t, os.Interrupt))
		return p.stderr.String()
	}

	require.Empty(t, logOf("--log-level=warn"))
	log := logOf("--log-format=json")
	require.Contains(t, log, "demostorage")
	for line := range strings.Lines(log) {
		require.True(t, json.Valid([]byte(line)), line)
	}
}

func TestDumpAndExportTakeTheBlobsOfAKeptFileFromARepository(t *testing.T) {
	dir := t.TempDir()
	repo := restoretest.Mkdir(t, dir, "repo")
	blobs := filepath.Join(dir, "directory")
	newSite := func() (data string, file blob.ID) {
		g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
		require.NoError(t, err)
		defer g.Close()
		file = blob.ID{OID: blobOID, TID: restoretest.CommitBlobs(t, g, blobs, blobOID)}
		_, err = g.Commit("", "", graphtest.Mapping(0, "a.pdf", fileOID), graphtest.Item(fileOID, "_blob", blobOID))
		require.NoError(t, err)
		return g.Path(), file
	}
	foreign, _ := newSite()
	data, file := newSite()
	zodbrepl(t, "backup", "-f", data, "--blobs", blobs, "-r", repo)
	content := restoretest.BlobContent(file)
	stored := filepath.Join(repo, blob.Store.Path(file.OID, file.TID))
	local := filepath.Join(blobs, filestorage.Bushy.Path(file.OID, file.TID))
	damaged := []byte(strings.ToUpper(string(content)))

	for name, c := range map[string]struct {
		stored, local []byte
		options       []string
		code          int
		says          string
	}{
		"from the repository":       {content, content, []string{"-f", data}, 0, ""},
		"from the directory first":  {damaged, content, []string{"-f", data, "--blobs", blobs}, 0, ""},
		"damaged in the directory":  {content, damaged, []string{"-f", data, "--blobs", blobs}, 0, "differs"},
		"damaged in the repository": {damaged, content, []string{"-f", data}, 4, "differs"},
		"of another database":       {content, content, []string{"-f", foreign}, 5, "is not a Data.fs of"},
	} {
		for path, bytes := range map[string][]byte{stored: c.stored, local: c.local} {
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.WriteFile(path, bytes, 0o440))
		}
		for _, command := range []string{"dump", "export"} {
			output := filepath.Join(t.TempDir(), "out.zexp")
			if command == "dump" {
				output = strings.TrimSuffix(output, ".zexp")
			}
			args := append([]string{command, "/a.pdf", "-r", repo, "-o", output}, c.options...)
			code, stdout, stderr := runHere(t, args...)
			require.Equal(t, c.code, code, "%s %s: %s", command, name, stderr)
			require.Equal(t, c.says != "", strings.Contains(stdout+stderr, "differs") || code == 5, stdout+stderr)
			require.Contains(t, stdout+stderr, c.says)
			if c.code != 0 {
				require.NoFileExists(t, output)
				continue
			}
			require.Contains(t, stdout, "1 blob verified")
			require.Contains(t, string(restoretest.Read(t, output)), string(content))
		}
	}
}
