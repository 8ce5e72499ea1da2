package standby

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// PromoteOptions are the options of Promote. Data is required.
type PromoteOptions struct {
	Data string // path of Data.fs
	// Source is the repository that the node follows, or that a master backs up into. Its epoch is closed and drained,
	// and the next one begins there. nil: there is none.
	Source backend.Place
	// Copies are the other repositories and targets of the database. A standby gets their later transactions too. One
	// that cannot be read is among PromoteResult.Unknown.
	Copies []Copy
	// MustRead refuses, with ErrUnreadable, if Source is missing, empty, unreachable or not read within DrainLimit, or
	// if another copy has later transactions, and becomes unreachable or needs recovery.key. Otherwise the promotion
	// goes on without them.
	MustRead bool
	// Repository lets a master be promoted whose offer was made at a place that is lost. It is the one that the master
	// backs up into.
	Repository backend.Source
	// Backups is the repository that the node backs up into when it is the master; nil: not known. A master that must
	// not back up there is refused, unless its epoch was closed in Source: its server must not be started.
	Backups backend.Source
	// Blobs is the blob directory of a node whose watch has filled none, such as one without a state. It gets the
	// blobs of what the promotion applies. Without it, a standby whose watch has left blobs out unasked is refused.
	Blobs string
	// NoBlobs says that other means bring the blobs of such a node.
	NoBlobs bool
	// SkipMissingBlobs makes missing blobs neither a refusal nor PromoteResult.BlobFault.
	SkipMissingBlobs bool
	// NoDrain promotes the standby as it is: what Source has beyond it is not applied, and what a server has committed
	// to it by mistake is kept.
	NoDrain bool
	// IgnoreLaterFormats does without an entry or a journal of a later format, as without a damaged one. Otherwise
	// such a file is refused. It is for a person's decision.
	IgnoreLaterFormats bool
	// DrainLimit bounds the time that Source has. After it the promotion goes on without what was not read; 0 is
	// DefaultDrainLimit. A Data.fs without a state is compared first, which it does not bound.
	DrainLimit time.Duration
	// OutageLimit bounds the part of DrainLimit in which a Source that cannot be reached is tried again; 0: all of it.
	OutageLimit time.Duration
	// DryRun returns the expected result or refusal, and changes nothing. A running watch continues.
	DryRun bool
	// MostAdvanced refuses when another standby has transactions that this one cannot get. Otherwise it is a warning.
	MostAdvanced bool
	// Exec, unless "", is run by the shell at the end, to start ZEO. A second Promote runs it again.
	Exec string
	// Wait bounds the wait for the lock of Data.fs; 0 is DefaultWait.
	Wait time.Duration
	// BlobLimit bounds the look for missing blobs at the end; 0 is DefaultBlobLimit.
	BlobLimit time.Duration
	// QueueSize is the number of empty transactions that a promoted standby gets: see clientcache.QueueSize.
	QueueSize int
	Version   string           // of the program, for the entries
	Log       *slog.Logger     // nil: discarded
	Now       func() time.Time // nil: time.Now
}

// The defaults of PromoteOptions.
const (
	DefaultWait       = 30 * time.Second
	DefaultDrainLimit = 2 * time.Minute
)

// PromoteResult describes the promoted node.
type PromoteResult struct {
	Data    string `json:"data"`
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	repository.Boundary
	LastTime time.Time `json:"last_time,omitzero"`
	// Applied counts the increments that this run applied first.
	Applied int  `json:"applied_count"`
	Already bool `json:"already_promoted"` // it had been promoted before
	DryRun  bool `json:"dry_run,omitempty"`
	// Blobs is the blob directory that the standby had; nil: it followed without blobs.
	Blobs *node.Blobs `json:"blob_directory,omitempty"`
	// BlobCheck tells what that directory has; nil without one.
	BlobCheck *BlobCheck `json:"blob_check,omitempty"`
	// BlobFault is the error of a promotion that is complete, except that blobs are known to be missing.
	BlobFault error `json:"-"`
	// Clients are the ZEO clients that the last watch has let read the standby, when it ended; nil: not known.
	Clients *node.Clients `json:"zeo_clients,omitempty"`
	// Lag is the time, in seconds, from the last transaction here to the last that is known.
	Lag float64 `json:"behind_seconds"`
	// Unknown are the other copies that this run could not read.
	Unknown []UnknownCopy `json:"unknown_copies,omitempty"`
	node.PromotionReport
}

// Promote makes a node the master: it ends the epoch in the log of the source, so that the old master can add nothing,
// applies everything that is there and in the other copies, begins the next epoch, records the role and runs Exec. A
// running watch ends.
//
// Promote is idempotent. A source that cannot be written does not prevent it, nor without MustRead one that is gone or
// hangs: Undelivered then says that the old master cannot be notified yet. Neither do increments that cannot be
// applied, which are among Missing, nor a blob directory that is full, hangs or is not mounted: BlobCheck tells what
// is missing there. When another host was promoted first, the node stays a standby, and the error is of the kind
// Refused. So it is for an entry or a journal of a later format, unless IgnoreLaterFormats is set, and for a source
// in which no promotion can be decided. A wrong or missing key, and writer.key on a standby, are of the kind Usage.
//
// A source that rejects a read, as for a permission, is refused unless NoDrain is set. Transactions that stay in the
// source become a finding.AbandonedTransactions when it can be read.
//
// A master is promoted as well when its epoch was closed by a promotion that never ended, and when the place to which
// it has offered its role is gone. Its server may go on running. It is refused if one of Copies shows that another
// host was promoted.
//
// What a crash leaves is said in succession.go, follower.append and follower.replace. The next Promote, or watch,
// continues.
func Promote(ctx context.Context, o PromoteOptions) (PromoteResult, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	o.Wait = cmp.Or(o.Wait, DefaultWait)
	o.DrainLimit = cmp.Or(o.DrainLimit, DefaultDrainLimit)
	if o.Now == nil {
		o.Now = time.Now
	}
	var err error
	if o.Data, err = filepath.Abs(o.Data); err != nil {
		return PromoteResult{}, err
	}
	if err := durable.MustBeMounted(o.Data); err != nil {
		return PromoteResult{}, err
	}
	if o.DryRun {
		res, err := o.plan(ctx)
		res.DryRun = true
		return res, err
	}
	res, err := o.promote(ctx)
	if err != nil {
		return res, err
	}
	err = startZEO(ctx, o.Data, o.Exec)
	res.BlobCheck = checkBlobs(ctx, o.Data, o.Source, o.BlobLimit, o.Log)
	res.BlobFault = o.judgeBlobs(ctx, res)
	return res, err
}

func (o PromoteOptions) promote(ctx context.Context) (res PromoteResult, err error) {
	deadline := time.Now().Add(o.Wait)
	var intent *backend.Lock
	err = retry(ctx, deadline, func() (err error) {
		intent, err = node.AnnouncePromotion(ctx, o.Data)
		return err
	})
	if err != nil {
		return res, err
	}
	defer func() {
		_ = durable.Remove(o.Data + node.PromoteExt) // after a crash the file means nothing, only its lock does
		intent.Close()
	}()
	p := o.newPromotion()
	s := p.s
	before, there, master, err := p.begin(ctx)
	if err != nil {
		return res, err
	}
	if !master {
		defer func() { err = errors.Join(err, s.local.close()) }()
		err := retry(ctx, deadline, func() error { return s.open(ctx) })
		if err == nil {
			err = s.prepare(ctx)
		}
		if err != nil {
			if st, ok, serr := node.ReadState(ctx, o.Data); serr == nil && ok && st.Role == node.Promoted {
				return already(o.Data, st), nil // a watch was faster: the master had handed over
			}
			return res, err
		}
	}
	if err := p.run(ctx); err != nil {
		if known := before.Condition; known.Name == node.ConditionSuperseded && !p.seen.Known {
			return res, fault.New(fault.Refused, "%s", known.Message).
				Because(errors.New("recorded by an earlier run; the repository cannot be read now")).
				Keeping("no server was started").Remedy("%s", known.NextStep())
		}
		if there && p.stopped == history.Superseded {
			before.Condition = node.Condition{Name: node.ConditionSuperseded, Message: err.Error(),
				Next: fault.Next(err), Since: o.Now().UTC()}
			err = errors.Join(err, before.Write(o.Data))
		}
		if there && p.stopped == history.IsMaster {
			s.announce(ctx) // a run that died may not have done it
			p.findAbandoned(ctx)
			return p.copyLogs.repeated(o.Data, before, p.seen), nil
		}
		return res, err
	}
	if s.state.current.Promotion.Undelivered == "" {
		s.announce(ctx)
	}
	p.findAbandoned(ctx)
	res = promoted(o.Data, s.state.current)
	res.Applied, res.Unknown = s.applied, p.unknown
	return res, nil
}

func (o PromoteOptions) newPromotion() *promotion {
	s := newFollower(followerOptions{
		data:         o.Data,
		src:          o.Source,
		version:      o.Version,
		observer:     unobserved{},
		logger:       o.Log,
		now:          o.Now,
		queueSize:    o.QueueSize,
		promoting:    true,
		givesUp:      o.NoDrain,
		ignoresLater: o.IgnoreLaterFormats,
		patience:     o.DrainLimit,
	})
	return &promotion{PromoteOptions: o, s: s, epochs: map[string]int{}}
}

// begin reads the state, and returns the refusals that need no lock. there: the node has a state file.
func (p *promotion) begin(ctx context.Context) (before node.State, there, master bool, err error) {
	s := p.s
	if before, there, err = node.ReadState(ctx, p.Data); err != nil {
		return
	}
	s.state.current = before
	if before.Blobs == nil {
		s.blobs.options.Directory, s.blobs.options.None = p.Blobs, p.NoBlobs
	}
	if master, err = p.findMaster(ctx, before, there); err != nil {
		return
	}
	if err = p.refuseLeftOut(ctx, before); err != nil {
		return
	}
	if !master && p.Source != nil { // a master applies nothing, and usually has nothing to decide
		err = cmp.Or(s.publisher.refuseKey(backend.RequireUnsealed(p.Source)),
			s.publisher.refuseDeciding(s.publisher.cannotDecide(ctx, false)))
	}
	if err == nil {
		err = p.refuseLaterFiles(ctx, s.state.current.Applied.Entry.Name)
	}
	if err == nil && master {
		p.barred = p.askOwnLog(ctx)
		p.copyLogs = p.readCopyLogs(ctx, s.state.current.Line())
		p.rival = p.copyLogs.findRival(ctx, s.state.current, p.Log)
	}
	s.patience = max(p.DrainLimit-p.spent, min(p.DrainLimit, answerLimit))
	return before, there, master, err
}

// findAbandoned records the transactions that the promotion has left in the repositories that it could read.
func (p *promotion) findAbandoned(ctx context.Context) {
	st := p.s.state.current
	if p.NoDrain && st.Promotion != nil { // a person has given up those in the report
		acknowledge(p.Data, st.Promotion.Missing, p.Log)
	}

	var followed backend.Source
	if len(p.seen.Epochs) > 0 && p.blind == nil {
		followed = p.s.src
	}
	var others []backend.Source
	for _, c := range p.copies {
		others = append(others, backend.Answering(c.Place, backend.Limits{}))
	}
	ctx, cancel := context.WithTimeout(ctx, min(p.DrainLimit, answerLimit))
	defer cancel()
	FindAbandoned(ctx, p.Data, st, p.Repository, followed, others...).Keep(ctx, p.Log) // check reports a failure
}

// findMaster reports whether this node is a master, by its state or by the log of its repository, and then makes its
// state what the log says: a master's own state does not follow its backups.
func (p *promotion) findMaster(ctx context.Context, st node.State, there bool) (bool, error) {
	if there && st.Role == node.Standby {
		return false, nil
	}
	repo := p.Repository
	if repo == nil && p.Source != nil {
		repo = p.s.src
	}
	if repo == nil && !there {
		if _, err := os.Stat(p.Data); err != nil {
			return false, fault.New(nil, "%s is not a standby", p.Data).Because(err).Keeping("nothing was changed")
		}
		return false, fault.New(nil, "%s is not a standby: it is the master's database, or a plain copy", p.Data).
			Keeping("nothing was changed").
			Remedy("to fail over, run promote on the standby\nif this Data.fs was recovered to replace the master: %s",
				fault.Run("promote", "--data", p.Data, "--from", "REPOSITORY"))
	}
	if repo == nil {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.DrainLimit)
	defer cancel()
	m, err := node.OfMaster(ctx, p.Data, repository.ReadLog(repo))
	switch {
	case p.s.refuseLater(err) != nil:
		return false, p.s.refuseLater(err)
	case err != nil && !there:
		return false, node.Unreadable(err)
	case err != nil || !m.Owns || there && m.Epoch() != st.Epoch():
		return there, nil
	}
	p.offering = p.Repository != nil && m.Last.Kind == history.Offered
	if there {
		p.s.state.current.Applied.Boundary = m.Applied.Boundary
	} else {
		p.s.state.current = m.State
	}
	return true, nil
}

// askOwnLog returns the refusal of a master that has offered its role or lost it, by the log of its own repository.
// Source may not show that: it may be another place, or unreachable.
func (p *promotion) askOwnLog(ctx context.Context) error {
	if p.Backups == nil || p.offering {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.DrainLimit)
	defer cancel()
	self := p.s.state.current.View(ctx, "")
	sight := repository.ReadLog(p.Backups).Sight(ctx, self.Line, history.Hint{})
	switch v := history.Judge(history.Backup, history.View{Node: self, Log: sight}); v.Rule {
	case history.OfferOpen, history.HandedOver, history.NoMaster, history.Superseded:
		return incremental.Refusal(v)
	case history.Unreadable:
		if err := p.s.refuseLater(v.Err); err != nil {
			return err
		}
		p.Log.Warn("cannot determine whether this master has offered its role", "repository", p.Backups,
			"err", v.Err)
	}
	return nil
}

// retry calls lock until it succeeds, fails otherwise than by Busy, or the deadline has passed.
func retry(ctx context.Context, deadline time.Time, lock func() error) error {
	var last error
	err := clock.Poll(ctx, time.Until(deadline), promotionPoll/2, func() bool {
		last = lock()
		return !errors.Is(last, fault.Busy)
	})
	return cmp.Or(err, last)
}

func already(data string, st node.State) PromoteResult {
	res := promoted(data, st)
	res.Already = true
	return res
}

func promoted(data string, st node.State) PromoteResult {
	res := PromoteResult{Data: data, Lineage: st.Lineage, Epoch: st.Epoch(), Boundary: st.Applied.Boundary,
		LastTime: st.Applied.LastTID.Time(), Blobs: st.Blobs, Clients: node.ReadClients(data)}
	if st.Promotion != nil {
		res.PromotionReport = *st.Promotion
	}
	if n := res.Newest; n != nil && n.LastTID > res.LastTID {
		res.Lag = n.LastTID.Time().Sub(res.LastTime).Seconds()
	}
	return res
}
