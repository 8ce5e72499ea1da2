package fault

import "cmp"

// FromCopy returns the step that restores the damaged or missing files of a repository. where is "" if the repository
// is not known.
func FromCopy(where string) Step {
	return Stepf("if another copy has the file, restore it from there (add --from for a copy that is no target): %s",
		fromCopy(where))
}

// InRepository returns the next step of an error, with where in the place of a repository that FromCopy did not know.
func InRepository(err error, where string) Step {
	return NextStep(err).Map(func(c Command) Command {
		if c == fromCopy("") {
			return fromCopy(where)
		}
		return c
	})
}

func fromCopy(where string) Command { return Run("repair", "-r", cmp.Or(where, "REPOSITORY")) }
