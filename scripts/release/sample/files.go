package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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
