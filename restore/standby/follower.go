package standby

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// follower is a Data.fs that follows a repository, while its lock is held.
type follower struct {
	data    string
	state   node.State
	renewed bool // the id in state is not written yet
	lock    *filestorage.Lock
	osf     *os.File // nil when there is no Data.fs yet
	file    *filestorage.File
	found   int64 // bytes of a Data.fs that is a part of a full, while nothing is applied

	src    backend.Place // nil: none
	o      Observer
	log    *history.Log // of src; opened anew for each look
	hint   history.Hint // of the last look
	listed time.Time    // when the hint was taken from a listing
	// lineage is that of the log which the last look found, "" for none. No status is written to the repository of
	// another database, nor to an empty mount point.
	lineage   string
	accepts   bool      // the node takes over when the master offers its role
	framed    time.Time // when a journal had new bytes last
	undrained error     // why a promotion has not applied the journal to its end
	// acceptance is the id that an offer of the master must name, "" when none is accepted.
	acceptance   string
	noDrain      bool // a promotion does without what is not applied
	givesUp      bool // the operator has asked for that
	ignoresLater bool // a promotion does without files of a later format
	proven       bool // src was proven to create names exclusively
	ownTail      bool // what Data.fs has behind the position was committed here, as by a master, and stays
	applied      int  // increments
	wasCurrent   bool // this run has seen that nothing was missing

	tail tail // of the source
	late tail // of applyLateJournal

	index      *filestorage.Index // of Data.fs up to indexed; nil until it is needed
	indexed    int64
	indexSaved int64              // the position of Data.fs.index; 0: it is not known
	readers    Readers            // nil: none
	shown      *filestorage.Index // the one that the readers share; nil: they see no file yet

	promoting bool          // the Data.fs may be a master's that has lost its state file
	patience  time.Duration // how long the source may take to show an increment that was being applied; 0: a day

	blobs       BlobOptions
	blobDisk    timeout.Wary
	brought     *node.Blobs // the blob directory when the increments are applied whose blobs were brought last
	lacking     int64       // blobs that a promotion went on without
	blobsFail   error       // why it copies no more
	blobsShared bool        // the rights of the blob directory's marks were checked
	single      bool        // a blob could not be brought: the increments before its own are applied one by one
	retired     time.Time   // when removeRetired has looked

	blobsLeftOut  bool // the repository has blobs, and this node has neither a directory nor BlobOptions.None
	blobsExamined bool // by examineBlobs
	searchesBlobs bool // that may read the entries of the whole chain: too much for each run from cron

	problems fault.Tracker // that were logged

	spool int    // at most so many bytes of a segment are kept in memory
	spare []byte // the buffer of the segment before, for the next one

	// allowed is called before each replay; an error prevents it.
	allowed func(context.Context) error
	// before is WatchOptions.BeforeReplay.
	before func(context.Context) error

	version string // of the program, for entries
	logger  *slog.Logger
	now     func() time.Time
}

// newFollower returns the follower of a source, which may be nil. observer is unobserved{} when nobody is notified.
func newFollower(data string, src backend.Place, observer Observer) *follower {
	if src != nil {
		src = backend.Answering(src, backend.Limits{Moved: observer.Moved})
	}
	allowed := func(context.Context) error { return nil }
	return &follower{data: data, src: src, allowed: allowed, o: observer, spool: defaultSpool,
		logger: slog.New(slog.DiscardHandler), now: time.Now}
}

// open takes the lock of Data.fs and makes Data.fs what its state claims: it finishes or cuts off the work of a run
// that died. The source has the increment of that work. catchUp adopts a Data.fs without a state.
func (s *follower) open(ctx context.Context) (err error) {
	if err := s.readState(ctx); err != nil {
		return err
	}
	if s.lock, err = filestorage.AcquireLock(s.data); err != nil {
		return node.LockRefusal(s.data, err)
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if err := s.readState(ctx); err != nil { // a promotion may have come between
		return err
	}
	if err := s.state.Rejoin.Unfinished(s.data); err != nil {
		return err
	}
	if s.state.Condition.Name == "" { // the first full may take hours
		s.state.Condition = node.Condition{Name: node.ConditionBehind, Since: s.now().UTC(),
			Message: "the first run of watch has not finished"}
	}
	if s.src != nil && (!s.promoting || s.state.Next != nil) { // otherwise look does it, within DrainLimit
		limited, cancel := context.WithTimeout(ctx, cmp.Or(s.patience, 24*time.Hour))
		s.state.Locate(limited, s.src)
		cancel()
	}
	if err := s.state.Migrate(s.data, s.logger); err != nil {
		return s.unwritable(err)
	}
	if err := s.useBlobs(ctx); err != nil {
		return err
	}
	s.ownTail = s.hasBegun(ctx)
	if err := durable.Remove(s.data+node.StageExt, node.StatePath(s.data)+durable.TempSuffix); err != nil {
		return err
	}
	if err := s.resume(ctx); err != nil {
		return err
	}
	id := s.state.Node
	err = s.state.Identify(s.data)
	s.renewed = s.state.Node != id
	if s.accepts && err == nil {
		limited, cancel := context.WithTimeout(ctx, answerLimit) // ZEO clients wait to read
		defer cancel()
		if why := s.cannotDecide(limited, true); why != nil {
			s.logger.Warn("no handover is accepted in this repository", "repository", s.src, "err", why)
		} else {
			s.acceptance = acceptanceOf(s.state.Node, s.src.String())
		}
	}
	return err
}

// hasBegun reports whether the log has the entry with which this node begins its epoch: a promotion died before the
// state had its end. The node is the master since then, and what its server has committed is no divergence.
func (s *follower) hasBegun(ctx context.Context) bool {
	p := s.state.Promoting
	if s.src == nil || p == nil || p.Entry == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.patience, 24*time.Hour))
	defer cancel()
	r, err := repository.ReadLog(s.src).Read(ctx, p.Entry.Name)
	return err == nil && r.Ref() == p.Entry.Ref()
}

// acceptanceOf returns the id by which a node accepts an offer in one repository. It is the same after a restart of
// the watch, and another one in every other repository.
func acceptanceOf(node, repository string) string {
	return uuid.NewSHA1(uuid.MustParse(node), []byte(repository)).String()
}

// readState reads the state. It refuses that of a promoted node.
func (s *follower) readState(ctx context.Context) (err error) {
	if s.state, _, err = node.ReadState(s.data); err != nil || s.state.Role != node.Promoted {
		return err
	}
	if s.src != nil {
		if v := history.Judge(history.Promote, s.view(s.look(ctx))); v.Rule == history.Superseded {
			return Refusal(v, s.state)
		}
	}
	return fault.New(fault.Refused, "%s was promoted at %s: this node is a master", s.data, s.state.Promotion.When()).
		Keeping("nothing was applied").
		Remedy("disable watch on this host, and start its backups instead\n"+
			"if another host has been promoted since, make this host its standby: %s", s.rejoin("REPOSITORY"))
}

// rejoin returns the command that makes this node a standby of a repository.
func (s *follower) rejoin(from any) fault.Command {
	return fault.Run("rejoin", "--data", s.data, "--from", from)
}

// openFile opens Data.fs for writing, perhaps anew, when it is there.
func (s *follower) openFile() error {
	s.closeFile()
	f, err := durable.Open(s.data, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	fi, err := f.Stat()
	var file *filestorage.File
	if err == nil && fi.Size() > 0 { // for FileStorage an empty file is a new one
		file, err = filestorage.NewFile(observedFile{filestorage.OSFile{File: f}, s.o}, s.data)
	}
	if err != nil || file == nil {
		f.Close()
		return err
	}
	s.osf, s.file = f, file
	return nil
}

// resume opens Data.fs, and reconciles it with its state: a run or a poll may have ended between an intent and its
// claim.
func (s *follower) resume(ctx context.Context) error {
	err := s.openFile()
	switch {
	case s.state.Applied.Position > 0 && errors.Is(err, filestorage.ErrNotFileStorage):
		return s.diverged(err.Error())
	case err != nil:
		return err
	}
	return s.reconcile(ctx)
}

func (s *follower) closeFile() {
	if s.osf != nil {
		s.osf.Close()
		s.osf, s.file = nil, nil
	}
}

// close releases the lock; the index should be saved before. A second call does nothing.
func (s *follower) close() error {
	s.closeFile()
	lock := s.lock
	if s.lock = nil; lock == nil {
		return nil
	}
	return lock.Release()
}
