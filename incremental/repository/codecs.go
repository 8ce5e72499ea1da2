package repository

import "zodbrepl/incremental/codec"

// Families returns the families of codecs in the repository, each with the name of one stored file.
func (r *Repository) Families() map[codec.Family]string {
	found := make(map[codec.Family]string)
	for _, f := range r.files {
		found[f.Family()] = f.File
	}
	return found
}
