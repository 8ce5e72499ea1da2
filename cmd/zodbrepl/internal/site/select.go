package site

// IsSelectedBy reports whether the paths of a command line name this database. It compares only the first path that
// is given, in this order: Data.fs, the repository, the copy that a standby follows. It returns an error if a disk
// does not answer in time, so that the answer is not known.
func (s Settings) IsSelectedBy(given Settings) (bool, error) {
	switch {
	case given.Data != "":
		return comparePaths(Absolute(s.Data), Absolute(given.Data))
	case given.Repository.Name != "":
		return s.Repository.IsAlias(given.Repository)
	}
	return s.From.IsAlias(given.From)
}

// HasCopies reports whether the given repository, if any, is that of this database, and each given target one of its
// targets. It returns an error if a disk does not answer in time, so that the answer is not known.
func (s Settings) HasCopies(given Settings) (bool, error) {
	for _, target := range given.Targets {
		if has, unknown := target.hasAlias(s.Targets); !has {
			return false, unknown
		}
	}
	if given.Repository.Name == "" {
		return true, nil
	}
	return s.Repository.IsAlias(given.Repository)
}
