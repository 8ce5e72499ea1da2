package incremental

// This file keeps the released names of declarations that are in other packages, which document them. "go fix"
// rewrites their callers.

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

// Of package backend.

//go:fix inline
type (
	Creation = backend.Creation
	Dir      = backend.Dir
	Facts    = backend.Facts
	Limits   = backend.Limits
	Lock     = backend.Lock
	Place    = backend.Place
	Progress = backend.Progress
	Source   = backend.Source
)

//go:fix inline
const (
	FileMode  = backend.FileMode
	MaxCreate = backend.MaxCreate
	MaxNames  = backend.MaxNames
	MaxTail   = backend.MaxTail
)

var (
	ErrExists       = backend.ErrExists
	ErrNotExclusive = backend.ErrNotExclusive
	ErrShort        = backend.ErrShort
	ErrUnknown      = backend.ErrUnknown
)

//go:fix inline
func Answering(p backend.Place, l backend.Limits) backend.Place { return backend.Answering(p, l) }

//go:fix inline
func IsCreateTemp(name string) bool { return backend.IsCreateTemp(name) }

//go:fix inline
func IsLocked(path string) bool { return backend.IsLocked(path) }

//go:fix inline
func LockBeside(data, ext, what string) (*backend.Lock, error) {
	return backend.LockBeside(data, ext, what)
}

//go:fix inline
func LockFile(path, what string) (*backend.Lock, error) { return backend.LockFile(path, what) }

//go:fix inline
func LostBlob(where fmt.Stringer, id blob.ID, err error) error {
	return backend.LostBlob(where, id, err)
}

//go:fix inline
func NotFile(place fmt.Stringer, name string, found fs.FileMode, want string) error {
	return backend.NotFile(place, name, found, want)
}

//go:fix inline
func Probe(ctx context.Context, p backend.Place) (backend.Facts, time.Duration, error) {
	return backend.Probe(ctx, p)
}

//go:fix inline
func ProveExclusive(ctx context.Context, p backend.Place) error {
	return backend.ProveExclusive(ctx, p)
}

//go:fix inline
func ReadSmall(ctx context.Context, src backend.Source, name string, limit int64) ([]byte, error) {
	return backend.ReadSmall(ctx, src, name, limit)
}

//go:fix inline
func Short(place fmt.Stringer, name string, size, at int64) error {
	return backend.Short(place, name, size, at)
}

//go:fix inline
func Taken(place fmt.Stringer, name string) error { return backend.Taken(place, name) }

//go:fix inline
func TooManyNames(place fmt.Stringer, dir string) error { return backend.TooManyNames(place, dir) }

//go:fix inline
func WriteFile(ctx context.Context, p backend.Place, name string, content []byte) error {
	return backend.WriteFile(ctx, p, name, content)
}

// Of package repository.

//go:fix inline
type (
	Agreement       = repository.Agreement
	BlobNames       = repository.BlobNames
	Boundary        = repository.Boundary
	Chain           = repository.Chain
	Comparison      = repository.Comparison
	Drill           = repository.Drill
	DrilledMoment   = repository.DrilledMoment
	EndHasher       = repository.EndHasher
	Ends            = repository.Ends
	Held            = repository.Held
	Increment       = repository.Increment
	LeftJournals    = repository.LeftJournals
	ListedChain     = repository.ListedChain
	ListedIncrement = repository.ListedIncrement
	Listing         = repository.Listing
	Past            = repository.Past
	Problem         = repository.Problem
	Stamp           = repository.Stamp
	StandbyStatus   = repository.StandbyStatus
)

//go:fix inline
const (
	EndHashSpan = repository.EndHashSpan
	FetchAhead  = repository.FetchAhead
	MaxDat      = repository.MaxDat
)

var (
	ErrPackedAway = repository.ErrPackedAway
	ErrWentBack   = repository.ErrWentBack
)

//go:fix inline
func Agree(ctx context.Context, c repository.Comparison) (repository.Agreement, error) {
	return repository.Agree(ctx, c)
}

//go:fix inline
func AllBlobs(ctx context.Context, src backend.Source, incs []repository.Increment) iter.Seq2[blob.Blob, error] {
	return repository.AllBlobs(ctx, src, incs)
}

//go:fix inline
func AnotherDatabase(data, repo string) *fault.Error { return repository.AnotherDatabase(data, repo) }

//go:fix inline
func Blobs(ctx context.Context, src backend.Source, inc repository.Increment) iter.Seq2[blob.Blob, error] {
	return repository.Blobs(ctx, src, inc)
}

//go:fix inline
func BoundaryOf(r io.ReaderAt, position int64, last filestorage.TID) (repository.Boundary, error) {
	return repository.BoundaryOf(r, position, last)
}

//go:fix inline
func ChainTo(ctx context.Context, log *history.Log, last repository.Increment) ([]repository.Increment, string,
	error) {
	return repository.ChainTo(ctx, log, last)
}

//go:fix inline
func CheckBlobs(ctx context.Context, src backend.Source, inc repository.Increment) error {
	return repository.CheckBlobs(ctx, src, inc)
}

//go:fix inline
func CheckUnlogged(ctx context.Context, repo backend.Source, target string, entries []fs.DirEntry) error {
	return repository.CheckUnlogged(ctx, repo, target, entries)
}

//go:fix inline
func FindLackingBlobs(ctx context.Context, src backend.Source, tree *blob.Tree, list iter.Seq2[blob.Blob, error],
	n int, why func(blob.ID, error)) (iter.Seq2[blob.Blob, error], int64, error) {
	return repository.FindLackingBlobs(ctx, src, tree, list, n, why)
}

//go:fix inline
func FindTransaction(ctx context.Context, src backend.Source, tid filestorage.TID) (repository.Held, bool, error) {
	return repository.FindTransaction(ctx, src, tid)
}

//go:fix inline
func FirstDifferent(ctx context.Context, f *filestorage.File, incs []repository.Increment,
	tell backend.Progress) (int, error) {
	return repository.FirstDifferent(ctx, f, incs, tell)
}

//go:fix inline
func HashEnd(r io.ReaderAt, position int64) (history.Hash, error) {
	return repository.HashEnd(r, position)
}

//go:fix inline
func HistoryDirs() []string { return repository.HistoryDirs() }

//go:fix inline
func InJournal(behind history.Name, start int64, raw []byte, blobs []blob.Blob) repository.Increment {
	return repository.InJournal(behind, start, raw, blobs)
}

//go:fix inline
func IncrementOf(r history.Record) (repository.Increment, error) { return repository.IncrementOf(r) }

//go:fix inline
func IsAhead(t, now time.Time) bool { return repository.IsAhead(t, now) }

//go:fix inline
func IsOfIncrement(name string) bool { return repository.IsOfIncrement(name) }

//go:fix inline
func JournalAfter(ctx context.Context, log *history.Log, src backend.Source, head history.Ref,
	last repository.Increment) (repository.Increment, error) {
	return repository.JournalAfter(ctx, log, src, head, last)
}

//go:fix inline
func JournalProblems(ctx context.Context, src backend.Source, head history.Ref) ([]repository.Problem, error) {
	return repository.JournalProblems(ctx, src, head)
}

//go:fix inline
func Journals(ctx context.Context, p backend.Source) ([]history.Name, error) {
	return repository.Journals(ctx, p)
}

//go:fix inline
func Keeps(ctx context.Context, data *filestorage.File, tid filestorage.TID) (bool, bool, error) {
	return repository.Keeps(ctx, data, tid)
}

//go:fix inline
func KeepsBefore(ctx context.Context, data *filestorage.File, end int64, tid filestorage.TID) (bool, bool, error) {
	return repository.KeepsBefore(ctx, data, end, tid)
}

//go:fix inline
func LastInJournal(ctx context.Context, src backend.Source, behind history.Name) (filestorage.TID, error) {
	return repository.LastInJournal(ctx, src, behind)
}

//go:fix inline
func List(ctx context.Context, src backend.Source) (repository.Listing, error) {
	return repository.List(ctx, src)
}

//go:fix inline
func LockRepository(dir backend.Dir) (*backend.Lock, error) { return repository.Lock(dir) }

//go:fix inline
func Log(p backend.Place) *history.Log { return repository.OpenLog(p) }

//go:fix inline
func MarkHole(ctx context.Context, p backend.Place, behind history.Name) error {
	return repository.MarkHole(ctx, p, behind)
}

//go:fix inline
func ParseStamp(s string) (repository.Stamp, error) { return repository.ParseStamp(s) }

//go:fix inline
func PrunedSince(dir backend.Dir, t time.Time) bool { return repository.PrunedSince(dir, t) }

//go:fix inline
func Quarantine(ctx context.Context, p backend.Place, names ...string) (string, error) {
	return repository.Quarantine(ctx, p, names...)
}

//go:fix inline
func QuarantineDir(at time.Time) string { return repository.QuarantineDir(at) }

//go:fix inline
func QuarantineStale(ctx context.Context, p backend.Place, log *history.Log, fork history.Ref) ([]string, error) {
	return repository.QuarantineStale(ctx, p, log, fork)
}

//go:fix inline
func ReadDrills(ctx context.Context, src backend.Source) (*repository.Drill, time.Time, error) {
	return repository.ReadDrills(ctx, src)
}

//go:fix inline
func ReadLog(src backend.Source) *history.Log { return repository.ReadLog(src) }

//go:fix inline
func ReadStandbyStatus(ctx context.Context, src backend.Source, id string) (repository.StandbyStatus, error) {
	return repository.ReadStandbyStatus(ctx, src, id)
}

//go:fix inline
func ReadStandbyStatuses(ctx context.Context, src backend.Source) ([]repository.StandbyStatus,
	[]repository.Problem, error) {
	return repository.ReadStandbyStatuses(ctx, src)
}

//go:fix inline
func SizeOf(ctx context.Context, src backend.Source) (int64, error) {
	return repository.SizeOf(ctx, src)
}

//go:fix inline
func Sizes(ctx context.Context, src backend.Source) (map[string]int64, error) {
	return repository.Sizes(ctx, src)
}

//go:fix inline
func StampAt(t time.Time) repository.Stamp { return repository.StampAt(t) }

//go:fix inline
func StampOf(name string) repository.Stamp { return repository.StampOf(name) }

//go:fix inline
func TryLock(dir backend.Dir) error { return repository.TryLock(dir) }

//go:fix inline
func WentBack(data, repo, blobs string, lost filestorage.TID) *fault.Error {
	return repository.WentBack(data, repo, blobs, lost)
}

//go:fix inline
func WriteDrill(ctx context.Context, p backend.Place, d repository.Drill) error {
	return repository.WriteDrill(ctx, p, d)
}

//go:fix inline
func WriteStandbyStatus(ctx context.Context, p backend.Place, a repository.StandbyStatus) error {
	return repository.WriteStandbyStatus(ctx, p, a)
}

// Of package hints.

//go:fix inline
type (
	BlobLook   = hints.BlobLook
	BlobSample = hints.BlobSample
	Damage     = hints.Damage
	Durations  = hints.Durations
	Hint       = hints.Hint
	Operation  = hints.Operation
	Run        = hints.Run
	SourceFile = hints.SourceFile
	Tally      = hints.Tally
	Verified   = hints.Verified
)

//go:fix inline
const (
	Backups       = hints.Backups
	Drills        = hints.Drills
	Retentions    = hints.Retentions
	Shipments     = hints.Shipments
	Verifications = hints.Verifications
)

var (
	Remembered = hints.Remembered
)

//go:fix inline
func CheckLost(ctx context.Context, repo backend.Source, data, blobs string) error {
	return hints.CheckLost(ctx, repo, data, blobs)
}

//go:fix inline
func Delivered(ctx context.Context, repo backend.Dir, behind history.Name, place string) filestorage.TID {
	return hints.Delivered(ctx, repo, behind, place)
}

//go:fix inline
func LastBlobLook(ctx context.Context, repo backend.Dir) hints.BlobLook {
	return hints.LastBlobLook(ctx, repo)
}

//go:fix inline
func LastRuns(repo backend.Dir, of ...Operation) []hints.Run { return hints.LastRuns(repo, of...) }

//go:fix inline
func ReadHint(ctx context.Context, repo backend.Source, name string) hints.Hint {
	return hints.Read(ctx, repo, name)
}

//go:fix inline
func ReadVerified(ctx context.Context, dir backend.Dir) hints.Verified {
	return hints.ReadVerified(ctx, dir)
}

//go:fix inline
func RecordDelivered(ctx context.Context, repo backend.Dir, behind history.Name,
	tids map[string]filestorage.TID) error {
	return hints.RecordDelivered(ctx, repo, behind, tids)
}

//go:fix inline
func WriteHint(ctx context.Context, dir backend.Dir, name string, h hints.Hint) error {
	return hints.Write(ctx, dir, name, h)
}

// Of package verify.

//go:fix inline
type (
	ChainResult     = verify.ChainResult
	IncrementResult = verify.IncrementResult
	VerifyOptions   = verify.Options
	VerifyResult    = verify.Result
)

//go:fix inline
func Verify(ctx context.Context, src backend.Source, o verify.Options) (verify.Result, error) {
	return verify.Repository(ctx, src, o)
}

// Of package retention.

//go:fix inline
type (
	Age          = retention.Age
	Keep         = retention.Keep
	PruneOptions = retention.Options
	PruneResult  = retention.Result
	PrunedChain  = retention.PrunedChain
)

//go:fix inline
func ParseAge(text string) (retention.Age, error) { return retention.ParseAge(text) }

//go:fix inline
func Prune(ctx context.Context, place backend.Place, o retention.Options) (retention.Result, error) {
	return retention.Prune(ctx, place, o)
}

// Now returns the current time, or for tests the time in the environment variable ZODBREPL_NOW (RFC 3339).
//
//go:fix inline
func Now() (time.Time, error) { return clock.Now() }

// Await runs do for a file system that may hang: see backend.Answering.
//
//go:fix inline
func Await(ctx context.Context, where fmt.Stringer, limit time.Duration, do func() error) error {
	return timeout.Do(ctx, timeout.Limit{Where: where, After: limit}, do)
}

// AwaitEach is Await for several operations. The limit is for each, and moved receives a value after it.
//
//go:fix inline
func AwaitEach(ctx context.Context, where fmt.Stringer, limit time.Duration, moved <-chan struct{},
	do func() error) error {
	return timeout.Do(ctx, timeout.Limit{Where: where, After: limit, Moved: moved}, do)
}

// Repository is repository.Repository with the method Outlook. Pointers to the two convert to each other.
type Repository repository.Repository

// Open is repository.Open.
func Open(ctx context.Context, src backend.Source) (*Repository, error) {
	r, err := repository.Open(ctx, src)
	return (*Repository)(r), err
}

func (r *Repository) plain() *repository.Repository { return (*repository.Repository)(r) }

// Source is repository.Repository.Source.
func (r *Repository) Source() backend.Source { return r.plain().Source() }

// Past is repository.Repository.Past.
func (r *Repository) Past(ctx context.Context) (*repository.Past, error) { return r.plain().Past(ctx) }

// Chains is repository.Repository.Chains.
func (r *Repository) Chains(ctx context.Context) ([]repository.Chain, []repository.Problem, error) {
	return r.plain().Chains(ctx)
}

// Copy is repository.Repository.Copy.
func (r *Repository) Copy(ctx context.Context, inc repository.Increment, w io.Writer) error {
	return r.plain().Copy(ctx, inc, w)
}

// AddUnlisted is repository.Repository.AddUnlisted.
func (r *Repository) AddUnlisted(ctx context.Context, chains []repository.Chain) (all []repository.Chain,
	left []string, others []repository.Problem, err error) {
	return r.plain().AddUnlisted(ctx, chains)
}

// Shares is repository.Repository.Shares.
func (r *Repository) Shares(ctx context.Context, data *filestorage.File, log *slog.Logger) (bool, error) {
	return r.plain().Shares(ctx, data, log)
}

// Outlook is retention.Outlook.
func (r *Repository) Outlook(ctx context.Context, chains []repository.Chain, problems []repository.Problem,
	o retention.Options) ([]retention.PrunedChain, error) {
	return retention.Outlook(ctx, r.plain(), chains, problems, o)
}

// BringBlobs is repository.RestoreBlobsStep as text.
//
//go:fix inline
func BringBlobs(repo, dir string) string { return repository.RestoreBlobsStep(repo, dir).String() }

// Recovery is repository.Recovery as text.
//
//go:fix inline
func Recovery(repo, data, blobs string) string {
	return repository.RecoverCommand(repo, data, blobs).String()
}
