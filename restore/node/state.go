package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/strictjson"
)

// Role is the part of a host for one Data.fs.
type Role string

// The roles that a state file records. A master that never was a standby has no state file.
const (
	Standby  Role = "standby"
	Promoted Role = "promoted"
)

// The extensions of the files that a node has beside its Data.fs.
const (
	stateExt   = ".zodbrepl"         // the state
	StageExt   = ".zodbrepl-full"    // a full that is being built
	PromoteExt = ".zodbrepl-promote" // flock'ed by a promotion: see AnnouncePromotion
)

const (
	// maxState bounds the state, in bytes. Each promotion that led to it adds 1 to 7 KiB.
	maxState = 16 << 20
)

// State is the record of a standby or of a promoted node: the JSON file Data.fs.zodbrepl. Data.fs is described by a
// claim and an intent: Applied is durable, Next is about to be. With both, the next run distinguishes the work of a
// run that died from transactions of another process.
//
// A master that never was a standby has no state: the log of its repository records its role. A promoted node's state
// does not follow its backups: Applied stays at its promotion.
type State struct {
	Format int `json:"format"`
	// Node is a random id, a UUID. Host and Data are those that it was given to: a clone gets another id.
	Node    string `json:"node"`
	Host    string `json:"host"`
	Data    string `json:"data"`
	Lineage string `json:"lineage"`
	Role    Role   `json:"role"`
	// Zeros led to what is applied here, and to Next: the entry that began each epoch, as the log has them. Those of a
	// promoted node are delivered to every repository that lacks them. A rejoin adds those up to the new master's.
	Zeros   history.Zeros `json:"epochs,omitempty"`
	Source  string        `json:"repository"` // the repository that was followed last, as messages name it
	Applied Applied       `json:"applied"`
	// Next is the increment that is being applied: a run that died may have written a part of it. nil: none.
	Next *Applied `json:"applying,omitempty"`
	// NextTIDs are the transactions between Applied and Next when they come from a journal: no increment has them yet.
	NextTIDs []filestorage.TID `json:"applying_tids,omitempty"`
	// Promoting is a promotion that has begun and whose outcome is not recorded yet. nil: none.
	Promoting *Promoting       `json:"promoting,omitempty"`
	Condition Condition        `json:"condition"`
	Promotion *PromotionReport `json:"promotion_report,omitempty"`
	Rejoin    *Rejoined        `json:"rejoin,omitempty"`
	// Unserved: a watch has made this node the master, and has not started the ZEO server yet.
	Unserved bool `json:"unserved,omitempty"`
	// Blobs is where the blobs are that Data.fs names; nil when that is not known, or when other means keep them.
	Blobs *Blobs `json:"blob_directory,omitempty"`
	// NoBlobs is true if the last watch or the promotion was told that other means keep them.
	NoBlobs bool `json:"no_blobs,omitempty"`

	isOlder bool // the file is of the first release
}

// Blobs is the blob directory of a node.
type Blobs struct {
	Directory string `json:"directory"`
	// ID is in a file of the directory, too: the next run knows it by that. "" before the first blob.
	ID string `json:"directory_id,omitempty"`
	// Whole: every blob was brought that what is applied names and that the repository had.
	Whole bool `json:"complete"`
	// Lacking counts the others that it names: those of backups without a blob directory, or that were missing there.
	Lacking int64 `json:"lacking_blob_count,omitempty"`
}

// Applied is a position in a history: Data.fs holds the timeline up to the Boundary, whose Entry may be one without
// data.
type Applied struct {
	repository.Boundary
	// Stamp is that of the newest increment that led there; "" when it is not known.
	Stamp repository.Stamp `json:"stamp,omitempty"`
	Time  time.Time        `json:"applied_at,omitzero"` // when it was applied
	// Whole: a full replaces the whole Data.fs; otherwise a delta is appended to it.
	Whole bool `json:"whole,omitempty"`
}

// Promoting is a promotion under way. Its id is in the state before any log names it, and so are the bytes of the
// entry that begins the epoch before it is first created: a run that died continues with the same, also when an answer
// was lost.
type Promoting struct {
	ID     string `json:"promotion_id"`
	Epoch  int    `json:"wanted_epoch"`     // that it is to begin
	Taking bool   `json:"taking,omitempty"` // the master has offered the role
	// Entry begins the epoch; nil until everything that the node is to have is applied.
	Entry *history.Entry `json:"promoted_entry,omitempty"`
}

// Condition names why a node does not follow its source. Name is ConditionCurrent when there is nothing left to apply.
type Condition struct {
	Name    string    `json:"name"`
	Message string    `json:"message,omitempty"`
	Next    string    `json:"remedy,omitempty"` // the remedy
	Since   time.Time `json:"since,omitzero"`
}

// StateFormat is the format of the states that this program reads and writes.
const StateFormat = 1

// StatePath returns the path of the state of the Data.fs at the path data.
func StatePath(data string) string { return data + stateExt }

// ReadState returns the state of the Data.fs at the path data. ok is false when there is none. A file that is not
// exactly one valid state is an error that has a remedy.
func ReadState(ctx context.Context, data string) (s State, ok bool, err error) {
	b, err := durable.ReadFile(StatePath(data), maxState)
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	if err != nil {
		return s, false, err
	}
	if format := strictjson.Format(b); format > StateFormat {
		err = fault.Later(nil, "a state", format, StateFormat)
	} else if err = s.decode(ctx, b, data); err == nil {
		err = s.validate()
	}
	if err == nil {
		return s, true, nil
	}
	next := fault.Text("if this host should be a standby, move the state file away and start watch, " +
		"which keeps Data.fs if it matches the beginning of the chain")
	if strictjson.IsUnknownKey(err) {
		next = fault.PerhapsLater(next)
	}
	return State{}, false, fault.New(nil, "state file %s", StatePath(data)).Because(err).
		Keeping("Data.fs is unchanged").Remedy("%s", fault.UnlessLater(err, next))
}

func (s State) validate() error {
	switch {
	case s.Format != StateFormat:
		return fmt.Errorf("format %d is not supported; this program reads format %d", s.Format, StateFormat)
	case s.Role != Standby && s.Role != Promoted:
		return fmt.Errorf("unknown role %q", s.Role)
	case s.Lineage == "" && s.Role == Standby && s.Applied == (Applied{}) && s.Next == nil:
		return nil // a watch that has found nothing to begin with yet
	case s.Lineage == "" || len(s.Zeros) == 0:
		return fmt.Errorf("no lineage, or no entry that began its epoch")
	case s.Role == Promoted && (s.Applied.Position == 0 || s.Next != nil):
		return fmt.Errorf("promoted at position %d, in the middle of an increment or before the first",
			s.Applied.Position)
	case s.Applied.Position == 0 && s.Next != nil && !s.Next.Whole:
		return fmt.Errorf("a delta is being applied, but no full backup was applied before")
	}
	if _, err := uuid.Parse(s.Node); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	if err := cmp.Or(s.Zeros.Validate(), s.Applied.validate()); err != nil {
		return err
	}
	if p := s.Promoting; p != nil {
		if _, err := uuid.Parse(p.ID); err != nil || p.Epoch < 2 || p.Epoch > history.MaxEpoch {
			return fmt.Errorf("promoting %.40q to epoch %d", p.ID, p.Epoch)
		}
	}
	if s.Next != nil {
		if err := s.Next.validate(); err != nil {
			return fmt.Errorf("next: %w", err)
		}
		if !s.Next.Whole && s.Next.Position < s.Applied.Position {
			return fmt.Errorf("next: position %d, before %d", s.Next.Position, s.Applied.Position)
		}
	}
	return nil
}

func (a Applied) validate() error {
	if a.Position == 0 {
		return nil
	}
	return a.Boundary.Validate()
}

// Epoch returns the epoch of what is applied, 0 when nothing is.
func (s State) Epoch() int {
	if s.Applied.Entry != (history.Ref{}) {
		return s.Applied.Entry.Epoch
	}
	if n := len(s.Zeros); n > 0 {
		return s.Zeros[n-1].Epoch
	}
	return 0
}

// Identify gives the state of the Data.fs at the path data an id of its own, unless it has one from this host and
// path.
func (s *State) Identify(ctx context.Context, data string) error {
	host, path, err := identity(ctx, data)
	if err == nil && (s.Node == "" || !s.isOf(host, path)) {
		s.Host, s.Data = host, path
		s.Node, s.Promoting = uuid.NewString(), nil // a promotion belongs to the node from which the state was copied
	}
	return err
}

func (s State) isOf(host, path string) bool { return s.Host == host && s.Data == path }

// Vouches reports whether the state tells what this host is to the log of a repository: it was written here for the
// Data.fs at the path data. Otherwise it may be a copy, and the log alone tells, until the host adopts the history.
func (s State) Vouches(ctx context.Context, data string, adopt bool) (bool, error) {
	host, path, err := identity(ctx, data)
	return err == nil && s.Lineage != "" && (adopt || s.isOf(host, path)), err
}

// identity returns the host and the path of the Data.fs at the path data, as a state and a log have them.
func identity(ctx context.Context, data string) (host, path string, err error) {
	if path, err = incremental.ResolveData(data); err == nil {
		host, err = nodename.Get(ctx)
	}
	return host, path, err
}

// Led returns the entries that began the epochs up to what is applied.
func (s State) Led() history.Zeros {
	n := slices.IndexFunc(s.Zeros, func(e *history.Entry) bool { return e.Epoch > s.Applied.Entry.Epoch })
	if n < 0 {
		return s.Zeros
	}
	return s.Zeros[:n:n]
}

// Line returns the timeline that led to what is applied.
func (s State) Line() history.Line {
	if s.Applied.Entry == (history.Ref{}) {
		return history.Line{}
	}
	return history.Line{At: s.Applied.Entry, Turns: s.Led().Turns()}
}

// View returns the node as the judge sees it. acceptance is the one in its standby status of the repository in
// question, "" for none.
func (s State) View(ctx context.Context, acceptance string) history.Node {
	n := history.Node{ID: s.Node, Host: history.Printable(s.Host), Path: history.Printable(s.Data), Lineage: s.Lineage,
		Role: history.Standby, Line: s.Line(), Acceptance: acceptance, Named: nodename.IsConfigured(ctx)}
	if s.Role == Promoted {
		n.Role = history.Master
	}
	for _, zero := range s.Zeros {
		n.Joined = max(n.Joined, zero.Epoch)
	}
	if p := s.Promoting; p != nil {
		n.Promotion, n.Epoch, n.Taking = p.ID, p.Epoch, p.Taking
		if p.Entry != nil { // in the states of earlier releases the two can differ
			n.Epoch = p.Entry.Epoch
		}
	}
	return n
}

// NewEntry returns an entry of this node behind another, without the part of its kind.
func (s State) NewEntry(kind history.Kind, name history.Name, previous history.Ref, now time.Time,
	version string) *history.Entry {
	return &history.Entry{Format: history.Format, Lineage: s.Lineage, Name: name, Previous: &previous, Kind: kind,
		Host: history.Printable(s.Host), Path: history.Printable(s.Data), Node: s.Node,
		Created: now.UTC().Truncate(time.Second), Version: cmp.Or(version, "unknown")}
}

// Write replaces the state of the Data.fs at the path data, durably. Everything that s claims must be durable before.
func (s State) Write(data string) error {
	s.Format = StateFormat
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteRecord(StatePath(data), data, append(b, '\n')); err != nil {
		return fmt.Errorf("state file: %w", err)
	}
	return nil
}
