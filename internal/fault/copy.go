package fault

import (
	"cmp"
	"strings"
)

const ifInCopy = "try to restore the file from another copy: "

// FurtherCopy is the step of a repair that has asked all the copies that it knows.
const FurtherCopy = "if a further copy has the file, give that with --from"

// FromCopy returns the step that restores the damaged or missing files of a repository. where is "" if the repository
// is not known.
func FromCopy(where string) Step { return Text(ifInCopy).then(fromCopy(where).Step()) }

// AfterRepair returns the step with FurtherCopy in place of FromCopy, which would lead back to the repair.
func (s Step) AfterRepair() Step {
	rest, ok := s.rest.(Step)
	if !ok {
		return s
	}
	if before, ok := strings.CutSuffix(s.before, ifInCopy); ok {
		return Text(before + FurtherCopy).then(rest.AfterRepair())
	}
	s.rest = rest.AfterRepair()
	return s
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
