package hints

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
)

const (
	shippedFile = "source"
	bridgeFile  = "bridge"
	takenPrefix = "taken-"
)

// Shipped is the hint of this host's shipments about the repository that they read: hints/source.
type Shipped struct {
	Header
	SeenLog
	// Modified is the modification time of the repository's directory after the last successful shipment.
	Modified time.Time `json:"-"`
}

// ReadShipped returns the hint of this host's shipments about a repository.
func ReadShipped(ctx context.Context, repo backend.Source) Shipped {
	return read[Shipped](ctx, repo, shippedFile)
}

// Write replaces the hint in a repository.
func (h Shipped) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, shippedFile, &h)
}

// Bridge is the request of a shipment for a full backup, because a target cannot continue the newest chain:
// hints/bridge. If it is lost, the next shipment writes it again.
type Bridge struct {
	Header
	SeenLog           // of the repository, at the request
	Seen    time.Time `json:"seen_at,omitzero"` // the time of the request; zero: there is none
	Target  string    `json:"-"`                // its name
}

// ReadBridge returns the request for a full backup in a repository.
func ReadBridge(ctx context.Context, repo backend.Source) Bridge {
	return read[Bridge](ctx, repo, bridgeFile)
}

// Write replaces the hint in a repository.
func (h Bridge) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, bridgeFile, &h)
}

// Remove ends the request.
func (h Bridge) Remove(ctx context.Context, repo backend.Dir) error {
	return repo.Remove(ctx, pathOf(bridgeFile))
}

// TakenName says since when a foreign file has occupied a name in a target: hints/taken-<16 hex>.
type TakenName struct {
	Header
	Seen time.Time `json:"seen_at,omitzero"`

	file string
}

// ReadTakenName returns the hint about the name of a file in the target with an address.
func ReadTakenName(ctx context.Context, repo backend.Source, address, name string) TakenName {
	file := takenPrefix + TargetID(address+"/"+name)
	h := read[TakenName](ctx, repo, file)
	h.file = file
	return h
}

// Write replaces the hint in a repository.
func (h TakenName) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, h.file, &h)
}

// Remove records that the name is free.
func (h TakenName) Remove(ctx context.Context, repo backend.Dir) error {
	return repo.Remove(ctx, pathOf(h.file))
}
