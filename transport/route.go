package transport

import (
	"log/slog"

	"zodbrepl/incremental/backend"
)

// route names the two ends of a shipment. It never changes, so each part of a shipment has a copy.
type route struct {
	repo   backend.Dir
	host   string // this host
	target backend.Place
	where  string // the target as the user named it
	logger *slog.Logger
}

// source returns the part of a temporary name on a target that names this repository of this host. No two hosts write
// to one temporary file, and the next run resumes what this one leaves.
func (r route) source() string { return hashOf(r.host + ":" + r.repo.String()) }

func (r route) storesObjects() bool {
	return backend.AbilitiesOf(r.target).Has(backend.StoresObjects)
}

func (r route) canAppend() bool { return backend.AbilitiesOf(r.target).Has(backend.CanAppend) }

// checkQuarantine refuses a target that cannot rename. Nothing is removed instead: it may be the only copy.
func (r route) checkQuarantine() error {
	return orNewTarget(backend.Require(r.target, backend.CanRename, "quarantine"))
}
