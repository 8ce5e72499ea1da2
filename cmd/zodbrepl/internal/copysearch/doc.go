// Package copysearch chooses the copy of a repository from which a command reads a recovery point. [WithMoment] and
// [WithValue] find the point that --at names. [WithNewest] begins the search for an object, and [Others] adds
// the chains of the other copies to it.
//
// A tid that no history has is read from a [branch.Branch].
// The repository of the command comes first, and the use of another copy is reported. A copy of another database is
// not used. A copy that cannot be read counts as unknown, never as empty. Damaged files are read from the other
// copies, unless the repository was given with -r. A search writes nothing but the record of such damage.
package copysearch
