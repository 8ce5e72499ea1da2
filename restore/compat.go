package restore

// This file keeps the names of the first release for declarations that are in other packages, which document them.
// "go fix" rewrites their callers.

import (
	"context"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

// Of package repository.

//go:fix inline
type (
	Mark = repository.Boundary
)

// Of package node.

//go:fix inline
type (
	Applied   = node.Applied
	Condition = node.Condition
	Missing   = node.Missing
	Newest    = node.Newest
	Promotion = node.PromotionReport
	Rejoined  = node.Rejoined
	Role      = node.Role
	State     = node.State
)

//go:fix inline
const (
	Promoted = node.Promoted
	Standby  = node.Standby
)

// Backup is [node.Backup].
//
//go:fix inline
func Backup(ctx context.Context, o incremental.BackupOptions) (incremental.BackupResult, error) {
	return node.Backup(ctx, o)
}

// CheckAddresses is [node.CheckAddresses].
//
//go:fix inline
func CheckAddresses(option string, addresses []string) error {
	return node.CheckAddresses(option, addresses)
}

// RequireAddresses is [node.RequireAddresses].
//
//go:fix inline
func RequireAddresses(ctx context.Context, given []string) error {
	return node.RequireAddresses(ctx, given)
}

// ReadState is [node.ReadState].
//
//go:fix inline
func ReadState(data string) (s node.State, ok bool, err error) {
	return node.ReadState(data)
}

// Of package standby.

//go:fix inline
type (
	PromoteOptions = standby.PromoteOptions
	PromoteResult  = standby.PromoteResult
	WatchOptions   = standby.WatchOptions
	WatchResult    = standby.WatchResult
)

//go:fix inline
const (
	DefaultInterval = standby.DefaultInterval
	DefaultWait     = standby.DefaultWait
)

// Promote is [standby.Promote].
//
//go:fix inline
func Promote(ctx context.Context, o standby.PromoteOptions) (standby.PromoteResult, error) {
	return standby.Promote(ctx, o)
}

// Watch is [standby.Watch].
//
//go:fix inline
func Watch(ctx context.Context, o standby.WatchOptions) (standby.WatchResult, error) {
	return standby.Watch(ctx, o)
}

// Of package handover.

//go:fix inline
type (
	HandoverOptions = handover.Options
	HandoverResult  = handover.Result
)

//go:fix inline
const (
	DefaultHandoverWait = handover.DefaultWait
	HandedOver          = handover.HandedOver
	HandoverBack        = handover.Withdrawn
	HandoverNone        = handover.None
	HandoverPossible    = handover.Possible
)

// HandOver is [handover.Run].
//
//go:fix inline
func HandOver(ctx context.Context, o handover.Options) (handover.Result, error) {
	return handover.Run(ctx, o)
}

// CancelHandover is [handover.Cancel].
//
//go:fix inline
func CancelHandover(ctx context.Context, o handover.Options) (handover.Result, error) {
	return handover.Cancel(ctx, o)
}

// Of package rejoin.

//go:fix inline
type (
	Extra         = rejoin.Extra
	RejoinOptions = rejoin.Options
	RejoinResult  = rejoin.Result
)

//go:fix inline
const (
	RejoinDeltas  = rejoin.Deltas
	RejoinFull    = rejoin.Full
	RejoinNothing = rejoin.Nothing
)

// Rejoin is [rejoin.Run].
//
//go:fix inline
func Rejoin(ctx context.Context, o rejoin.Options) (rejoin.Result, error) {
	return rejoin.Run(ctx, o)
}

// Of package diff.

//go:fix inline
type (
	Change          = diff.Change
	ChangedObject   = diff.ChangedObject
	DiffOptions     = diff.Options
	DiffResult      = diff.Result
	Diverged        = diff.Diverged
	OnlyTransaction = diff.OnlyTransaction
	Side            = diff.Side
	SideResult      = diff.SideResult
)

// Diff is [diff.Compare].
//
//go:fix inline
func Diff(ctx context.Context, o diff.Options) (diff.Result, error) {
	return diff.Compare(ctx, o)
}

// OpenData is [diff.OpenData].
//
//go:fix inline
func OpenData(path string) (*filestorage.File, *diff.Diverged, io.Closer, error) {
	return diff.OpenData(path)
}

// OpenFileSide is [diff.OpenFileSide].
//
//go:fix inline
func OpenFileSide(ctx context.Context, path string) (*diff.Side, error) {
	return diff.OpenFileSide(ctx, path)
}

// OpenRepositorySide is [diff.OpenRepository].
//
//go:fix inline
func OpenRepositorySide(ctx context.Context, src backend.Source) (*diff.Side, error) {
	return diff.OpenRepository(ctx, src)
}

// Of package monitor.

//go:fix inline
type (
	Health        = monitor.Health
	HealthReport  = monitor.Report
	Other         = monitor.OtherMaster
	Status        = monitor.Status
	StatusOptions = monitor.StatusOptions
)

//go:fix inline
const (
	DefaultMaxLag  = monitor.DefaultMaxLag
	ReasonBehind   = monitor.ReasonBehind
	ReasonCurrent  = monitor.ReasonCurrent
	ReasonQuiet    = monitor.ReasonQuiet
	ReasonStarting = monitor.ReasonStarting
	ReasonStopping = monitor.ReasonStopping
)

// ReadStatus is [monitor.ReadStatus].
//
//go:fix inline
func ReadStatus(ctx context.Context, o monitor.StatusOptions) (monitor.Status, error) {
	return monitor.ReadStatus(ctx, o)
}
