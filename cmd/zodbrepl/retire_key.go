package main

import (
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport/s3/accesskey"
)

// accessKeys returns the files of the stored access keys that end with the retired target. The repository that a
// node follows stays in service, with its key.
func (d retiring) accessKeys() (files []string) {
	if len(d.targets) == 0 || d.targets[0] == d.Copies[0] {
		return nil
	}
	for _, name := range d.targets[0].Names {
		path, isStored := accesskey.StoredAt(name)
		if isStored && site.Parse(name).IsBucket && !slices.Contains(files, path) {
			files = append(files, path)
		}
	}
	return files
}
