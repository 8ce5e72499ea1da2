package hints

import (
	"context"
	"fmt"
	"hash/fnv"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

// BridgeHint names a target that cannot continue the newest chain.
const BridgeHint = "bridge"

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

// WasTried reports whether a shipment to the target with that name has ended, perhaps with a failure.
func WasTried(ctx context.Context, repo backend.Dir, name string) bool {
	h := Read(ctx, repo, TargetPrefix+TargetID(name))
	return len(h.Told) > 0 || h.Exclusive != ""
}

// ForgetTarget removes the hints about the target with that name. The one that has its address goes last.
func ForgetTarget(ctx context.Context, repo backend.Dir, name string) error {
	hint := TargetPrefix + TargetID(name)
	files := []string{"hints/" + LocksPrefix + TargetID(name), ListedFile(Read(ctx, repo, hint).Exclusive)}
	if BridgeTarget(Read(ctx, repo, BridgeHint)) == name {
		files = append(files, "hints/"+BridgeHint)
	}
	isLast := len(Targets(ctx, repo)) == 1 && Read(ctx, repo, hint).Exclusive != ""
	if isLast { // the age of the last shipment would become an alarm
		shipments := "hints/" + string(Shipments)
		files = append(files, shipments+".done", shipments+".ended")
	}
	if err := repo.Remove(ctx, files...); err != nil {
		return err
	}
	return repo.Remove(ctx, "hints/"+hint)
}
