package site

import "slices"

// IsSelectedBy reports whether the paths of a command line are those of this database. A Data.fs decides alone.
// Without one, the repository must be the one that it backs up into, or --from the one that it follows. With an error
// the answer is unknown: a disk is slow, or hangs.
func (s Settings) IsSelectedBy(given Settings) (bool, error) {
	switch {
	case given.Data != "":
		return comparePaths(Absolute(s.Data), Absolute(given.Data))
	case given.Repository.Name != "":
		return compareCopies(s.Repository, given.Repository)
	}
	return compareCopies(s.From, given.From)
}

// HasCopies reports whether the given repository, if any, is that of this database, and each given target one of its
// targets. With an error the answer about the repository is unknown.
func (s Settings) HasCopies(given Settings) (bool, error) {
	isOther := func(a Address) bool { return !slices.ContainsFunc(s.Targets, a.IsAlias) }
	if slices.ContainsFunc(given.Targets, isOther) {
		return false, nil
	}
	if given.Repository.Name == "" {
		return true, nil
	}
	return compareCopies(s.Repository, given.Repository)
}

// compareCopies is Address.LeadsTo for directories on mounts that may hang.
func compareCopies(a, b Address) (isSame bool, err error) {
	if a.Is(b) {
		return true, nil
	}
	return comparePaths(a.Dir, b.Dir)
}
