package zconfig

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// inProject are the directories of a ZEO or Zope instance, of buildout, and of cookieplone.
	inProject = ". etc parts/*/etc instance/etc backend/instance/etc"
	// onHost are the directories of Plone's images, and the usual ones of a server's projects.
	onHost = "app plone/instance opt/* opt/plone/* srv/*"
)

// InProject returns the configurations that the usual tools write below a directory.
func InProject(dir string, env func(string) (string, bool)) (files []string) {
	for _, etc := range glob(dir, inProject) {
		found := glob(etc, "zeo.conf zope.conf relstorage.conf")
		if len(found) < 3 {
			files = append(files, glob(etc, "zeo.conf zope.conf")...)
			continue
		}
		// The image plone-backend has all three, and starts with one of them.
		name := "zope.conf"
		if _, ok := env("RELSTORAGE_DSN"); ok {
			name = "relstorage.conf"
		} else if _, ok := env("ZEO_ADDRESS"); ok {
			name = "zeo.conf"
		}
		files = append(files, filepath.Join(etc, name))
	}
	return files
}

// OnHost returns the configurations in the usual places of the file system at root.
func OnHost(root string, env func(string) (string, bool)) (files []string) {
	for _, dir := range glob(root, onHost) {
		files = append(files, InProject(dir, env)...)
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// glob returns the matches of patterns, separated by spaces, below a directory whose name is no pattern.
func glob(dir, patterns string) (paths []string) {
	for pattern := range strings.FieldsSeq(patterns) {
		found, _ := fs.Glob(os.DirFS(dir), pattern) // it fails only for a malformed pattern
		for _, name := range found {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}
