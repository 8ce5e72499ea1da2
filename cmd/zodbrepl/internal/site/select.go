package site

import "slices"

// IsSelectedBy reports whether the paths of a command line are those of this database. A Data.fs decides alone.
// Without one, the repository must be the one that it backs up into, or --from the one that it follows.
func (s Settings) IsSelectedBy(given Settings) bool {
	switch {
	case given.Data != "":
		return isSamePathSoon(Absolute(s.Data), Absolute(given.Data)) // the disk of another database may hang
	case given.Repository.Name != "":
		return isSameCopy(s.Repository, given.Repository)
	}
	return isSameCopy(s.From, given.From)
}

// HasCopies reports whether the given repository, if any, is that of this database, and each given target one of its
// targets.
func (s Settings) HasCopies(given Settings) bool {
	isOther := func(a Address) bool {
		return !slices.ContainsFunc(s.Targets, func(b Address) bool { return isSameCopy(a, b) })
	}
	isOwn := given.Repository.Name == "" || isSameCopy(s.Repository, given.Repository)
	return isOwn && !slices.ContainsFunc(given.Targets, isOther)
}

// isSameCopy is Address.LeadsTo for directories on mounts that may hang.
func isSameCopy(a, b Address) bool { return a.Is(b) || isSamePathSoon(a.Dir, b.Dir) }
