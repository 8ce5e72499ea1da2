package repository

import (
	"net/url"
	"path/filepath"

	"zodbrepl/incremental/backend"
)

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
