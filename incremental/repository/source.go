package repository

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/nodename"
)

// SourceOf returns the file from which an increment was read, if that was the Data.fs at a resolved path on this host.
// Otherwise it returns the zero value.
func SourceOf(ctx context.Context, r history.Record, path string) filestorage.KnownFile {
	host, _ := nodename.Get(ctx)
	if r.Data == nil || r.Data.Source == nil || r.Host != history.Printable(host) ||
		r.Entry.Path != history.Printable(path) {
		return filestorage.KnownFile{}
	}
	return filestorage.KnownFile{Inode: r.Data.Source.Inode, Is: func(f *filestorage.File) bool {
		holds, _ := Boundary{Boundary: r.Data.Boundary}.Holds(f)
		return holds
	}}
}

// MagicOf returns the magic with which the chain of an increment begins. It decodes only the first piece of the full.
// Errors have the kinds that Copy returns.
func MagicOf(ctx context.Context, src backend.Source, r history.Record) (string, error) {
	full, ok, err := ReadLog(src).FullOf(ctx, r)
	if err != nil {
		return "", err
	}
	if !ok {
		return "", fault.New(fault.Gap, "%s is missing", r.Data.Chain.Path())
	}
	inc, err := IncrementOf(full)
	if err != nil {
		return "", err
	}
	var magic firstBytes
	if err := inc.Copy(ctx, src, &magic, 1); !errors.Is(err, streams.ErrEnough) {
		return "", err
	}
	return string(magic), nil
}

// firstBytes keeps the magic of what is written to it.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	n := min(len(p), filestorage.MagicSize-len(*b))
	if *b = append(*b, p[:n]...); len(*b) == filestorage.MagicSize {
		return n, streams.ErrEnough
	}
	return n, nil
}

// DirectoryOf returns the directory of a repository on this host, also of an encrypted one; "" for any other.
func DirectoryOf(src backend.Source) string {
	if filepath.IsAbs(src.String()) {
		return src.String()
	}
	if u, err := url.Parse(src.String()); err == nil && u.Scheme == "file" {
		return u.Path
	}
	return ""
}
