package encrypted

import (
	"context"
	"errors"
	"net/url"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// StrayReason describes the mistake that HasStrayKey detects.
const StrayReason = "key= is part of the target's name, so it selects no key"

// HasStrayKey reports whether a path, or a URL before its options, contains key=.
func HasStrayKey(where string) bool {
	if strings.Contains(where, "://") {
		where, _, _ = strings.Cut(where, "?")
		where, _ = url.PathUnescape(where) // a malformed URL is never opened
	}
	return strings.Contains(strings.ToLower(where), "key=")
}

// RefuseStray returns an error for a target with key= in its name, unless it is a directory that exists or a prefix
// that has a log. It does not touch any other target.
func RefuseStray(ctx context.Context, target backend.Place, where string) error {
	if !HasStrayKey(where) {
		return nil
	}
	const remedy = "take key= out of the name, and give the key with --key FILE, or after a ? in a quoted URL"
	switch log := repository.ReadLog(target).Sight(ctx, history.Line{}, history.Hint{}); {
	case errors.Is(log.Err, fault.Absent): // its own advice is to create the directory
		return fault.New(nil, StrayReason).Because(log.Err).Keeping("nothing was sent").
			Remedy(remedy + "\nif the name is right, check that the target is mounted")
	case log.Err == nil && len(log.Epochs) == 0 && backend.AbilitiesOf(target).Has(backend.StoresObjects):
		return fault.New(fault.Usage, "cannot begin %s: %s", target, StrayReason).Keeping("nothing was sent").
			Remedy(remedy)
	default:
		return log.Err
	}
}
