package fault

import "errors"

// LaterFormat is the cause of an error about a stored file that only a later release can read. Such a file is intact:
// no next step may repair, replace or remove it.
var LaterFormat = errors.New("written by a newer zodbrepl")

const upgrade = "upgrade zodbrepl on this host to a newer version; leave the file as it is"

// Later returns the refusal of a stored file whose format is greater than the known one. what ends with a noun, as in
// "log/00001-0000000042: an entry".
func Later(kind error, what string, format, known int) *Error {
	return New(kind, "%s of format %d, this program knows %d", what, format, known).Because(LaterFormat).
		Remedy(upgrade)
}

// UnlessLater returns the step that repairs a file, or the advice to upgrade if err is of a LaterFormat.
func UnlessLater(err error, repair Step) Step {
	if errors.Is(err, LaterFormat) {
		return Text(upgrade)
	}
	return repair
}

// PerhapsLater returns the next step for a file with an unknown key, which may be new, old or damaged.
func PerhapsLater(repair Step) Step {
	return Stepf("if a later version wrote the file, %s\notherwise, %s", Text(upgrade), repair)
}
