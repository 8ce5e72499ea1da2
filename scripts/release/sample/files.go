package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"
)

// writeArchive stores a directory in a tar file, which keeps what git does not: empty directories, modes and times.
// Owners are left out.
func writeArchive(path, dir string) error {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	archive := tar.NewWriter(compressed)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
		if d.Name() == "Data.fs" {
			header.Format = tar.FormatPAX // it keeps the fraction of the second, which is the signature of a recovery
		}
		if d.IsDir() {
			header.Name += "/"
			return archive.WriteHeader(header)
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		header.Size = int64(len(content))
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err = archive.Write(content)
		return err
	})
	if err := errors.Join(err, archive.Close(), compressed.Close()); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}

// load fills the site with a scenario in the sample directory of a release.
func (s *site) load(dir, name string) {
	doc, err := os.ReadFile(filepath.Join(dir, name+expectedExt))
	require.NoError(s.t, err)
	require.NoError(s.t, json.Unmarshal(doc, &s.expected))
	s.extract(filepath.Join(dir, name+archiveExt))
}

// extract unpacks an archive into the site. An upgrade leaves a site on its disk, so the records get the id of
// this disk.
func (s *site) extract(path string) {
	t, dir, disk := s.t, s.dir, s.diskID()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	compressed, err := gzip.NewReader(f)
	require.NoError(t, err)
	for archive := tar.NewReader(compressed); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		name, info := filepath.Join(dir, header.Name), header.FileInfo()
		if info.IsDir() {
			require.NoError(t, os.Mkdir(name, info.Mode()))
			continue
		}
		content, err := io.ReadAll(archive)
		require.NoError(t, err)
		if s.Disk != "" {
			content = bytes.ReplaceAll(content, []byte(s.Disk), []byte(disk))
		}
		require.NoError(t, os.WriteFile(name, content, info.Mode()))
		require.NoError(t, os.Chtimes(name, header.ModTime, header.ModTime))
	}
}

// hashFiles returns the SHA-256 of the wanted files below a directory, by their relative paths.
func hashFiles(dir string, wanted func(name string) bool) (map[string]string, error) {
	sums := map[string]string{}
	return sums, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !wanted(name) {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		sums[name] = hash(content)
		return err
	})
}

func hash(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }
