package hints

import (
	"fmt"
	"hash/fnv"

	"zodbrepl/incremental/history"
)

// TargetID stands for a text, such as the name of a target, in the name of a file.
func TargetID(name string) string {
	h := fnv.New64a()
	h.Write([]byte(name))
	return fmt.Sprintf("%016x", h.Sum64())
}

// ShipLock returns the file in the repository that a run locks while it serves the target with that name.
func ShipLock(name string) string { return "zodbrepl.ship-" + TargetID(name) + ".lock" }

// ListedFile returns the file in the repository with the last listings of a bucket, given as its place names itself.
func ListedFile(place string) string {
	return "hints/listed-" + history.HashOf([]byte(place)).String()[:16]
}

// UndrainedMark returns the file that names the repositories in which a promotion may have left transactions.
func UndrainedMark(data string) string { return data + ".zodbrepl-undrained" }
