package monitor

import (
	"cmp"
	"context"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/coverage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/patchstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/node"
)

// Place is a repository that a master writes to: its own, or a target.
type Place struct {
	Source backend.Source
	Local  string // its directory on this host; "": it is on another one
}

// Copy tells how much of a master's Data.fs another place has.
type Copy struct {
	// Where is the repository as messages name it, or for a standby HOST:DATA.
	Where   string          `json:"copy"`
	Standby bool            `json:"is_standby"`
	LastTID filestorage.TID `json:"last_tid"`                  // that it has; 0s: none, or not known
	Missing int64           `json:"missing_transaction_count"` // that only Data.fs has
	Bytes   int64           `json:"missing_bytes"`             // theirs in Data.fs
	Since   time.Time       `json:"missing_since,omitzero"`    // when the first of them was committed
	Free    *int64          `json:"free_bytes,omitempty"`      // on the fuller disk of a local directory, if known
	// Inodes is the number of files that can still be created there. Absent: there is no limit, or it is not known.
	Inodes *int64 `json:"free_inode_count,omitempty"`
	// Full is the stored size of the newest full. The next one takes about as much.
	Full int64 `json:"full_stored_bytes,omitempty"`
	// Size is what the increments and the blobs of a local repository take. Absent: it is not known.
	Size *int64 `json:"repository_bytes,omitempty"`
	// Daily is what the deltas of the last days have added to a local repository each day, with their blobs, and
	// FullAt when its disk is full if it goes on like that. Absent: its history is too short to tell.
	Daily   *int64     `json:"daily_bytes,omitempty"`
	FullAt  time.Time  `json:"disk_full_at,omitzero"`
	Problem string     `json:"problem,omitempty"` // why nothing arrives there, or is not known to
	Next    fault.Step `json:"remedy,omitzero"`
	Unknown bool       `json:"is_unknown"` // it could not be read
	// BlobsOut: the last backup has left out the blobs that Data.fs names.
	BlobsOut bool `json:"lacks_new_blobs"`
	// Verified is the time since which this host has read all that a repository had then, without a fault.
	Verified time.Time `json:"verified_since,omitzero"`
	// PartlyVerified is the same for a verification with writer.key, which cannot read deltas and blobs.
	PartlyVerified time.Time `json:"partly_verified_since,omitzero"`
	// Complete is when the last audit began that has found every file which a recovery needs.
	Complete time.Time `json:"complete_since,omitzero"`
	// Healed is when files were last put back from another copy, within the last 30 days.
	Healed time.Time `json:"healed_at,omitzero"`
	// IsUnrecorded: this user finds no record outside the repository that it has backups.
	IsUnrecorded bool `json:"is_unrecorded,omitempty"`
	// IsEncrypted and IsLocked are nil if they are not known. LockedUntil is when the first of a sample of locks ends.
	IsEncrypted *bool     `json:"is_encrypted,omitempty"`
	IsLocked    *bool     `json:"is_locked,omitempty"`
	LockedUntil time.Time `json:"locked_until,omitzero"`
	// Chains is the number of chains in a repository, and Oldest its oldest recovery point. Absent: it is not known.
	Chains *int      `json:"chain_count,omitempty"`
	Oldest time.Time `json:"oldest_recovery_point_at,omitzero"`

	inventory    *coverage.Inventory // while the status is read, with StatusOptions.WithReach
	wasReachRead bool

	place    backend.Source // nil: it is a standby
	followed bool           // by this node, whose condition shows whether a file is missing that it needs
	// journaled is the last transaction of a journal that was left there. Data.fs must have it, but it does not count
	// as backed up: the journal is not verified.
	journaled filestorage.TID
	names     int                 // in its directory; 0: it was not listed
	isPacked  bool                // a pack has passed the first missing transaction, and may have removed earlier ones
	earliest  time.Time           // at which those were committed; zero: a log has them, or there are none
	hasNoSize bool                // it is a local directory whose file system reports no size
	hasDamage bool                // its newest full backup was made of a damaged Data.fs
	apart     bool                // it has a transaction that Data.fs lacks, and no pack explains it
	lost      filestorage.TID     // its last transaction, if Data.fs was rolled back to before that
	regained  filestorage.TID     // its last transaction, if that is recorded as lost and Data.fs has it again
	updated   time.Time           // when a standby reported this
	follows   string              // the repository that a standby follows
	over      fault.Step          // what to do if a standby is no more
	reports   string              // the fault of a standby that is current
	newest    repository.Boundary // that it has
	locks     hints.Locks         // that this host sets there
	lock      lockSample          // as read from the bucket
	cause     string              // of the Problem, if a record or the recorded condition has it in other words
	olderLoss error               // a chain before the newest is incomplete
	// isRemembered: it is a standby whose status is in a target that is away.
	isRemembered bool
	// rolledBack is when the master recorded a rollback that this standby has yet to follow; zero: there is none.
	rolledBack time.Time
	// newestFull is the full backup of the newest chain in the repository measured, which is nil if it was not read.
	newestFull history.Record
	measured   backend.Source
	// keyDrilled is when the newest drill without a fault began in an encrypted repository, perhaps zero; nil for
	// others. Only such a drill shows that somebody still has recovery.key.
	keyDrilled *time.Time
	examined   *examinations // nil: this host has no records of it
	unlogged   unlogged      // the Problem, if it is that the repository has no logged increment
}

// unlogged is the content of a repository without a logged increment. The zero value: it has one, or another problem.
type unlogged int

const (
	noBackupYet unlogged = iota + 1
	onlyRepozo           // its chains have no entry: it is not known how much of Data.fs they have
	noIncrement          // its log has other entries only
)

// setProblem replaces the problem of a copy.
func (c *Copy) setProblem(problem string, next fault.Step) {
	c.Problem, c.Next, c.unlogged, c.cause = problem, next, 0, ""
}

// isCondition reports whether the problem of a copy is the condition of the node, which is reported by itself.
func (s Status) isCondition(c Copy) bool {
	return c.Problem != "" && cmp.Or(c.cause, c.Problem) == s.Condition.Message
}

// fail makes an error the problem of a copy.
func (c *Copy) fail(err error) { c.setProblem(fault.Line(err), fault.InRepository(err, c.Where)) }

// setUnreadable makes an error the reason why a copy is not known. next is for an error without a next step.
func (c *Copy) setUnreadable(err error, next fault.Step) {
	c.setProblem(fault.Line(err), cmp.Or(fault.InRepository(err, c.Where), next))
	c.Unknown = true
}

// setUnlogged makes it the problem of a repository that it has no log.
func (c *Copy) setUnlogged(holds unlogged, next fault.Step) {
	problem := "the repository has no backup yet"
	if holds == onlyRepozo {
		problem = "the repository has only repozo backups, and zodbrepl has not continued them yet"
	}
	c.setProblem(problem, next)
	c.unlogged = holds
}

func (c Copy) verifyStep() fault.Step {
	return fault.Stepf("for details: %s", fault.Run("verify", "-r", c.Where))
}

func runBackup() fault.Step { return fault.Stepf("run %s", fault.Run("backup")) }

// isCounted reports whether Missing tells how much a copy lacks. One without transactions lacks all that were
// committed since. Of one that Data.fs does not continue, it is not known.
func (c Copy) isCounted() bool { return c.newest.Position != 0 && !c.apart && c.rolledBack.IsZero() }

// readCopies asks each place, and the standbys that follow it, how much it has of the Data.fs of this master. The
// first place is the master's own repository.
func (s *Status) readCopies(ctx context.Context, places []Place, st node.State) error {
	host, err := nodename.Get(ctx)
	if err != nil {
		return err
	}
	var repo history.Sight
	for i, p := range places {
		var sight history.Sight
		var refusal condition
		switch {
		case i == 0:
			st, sight, refusal = s.judgeLog(ctx, p.Source, st, false)
			if repo = sight; sight.Known && p.Local != "" { // else it may not answer
				s.readRuns(ctx, p, hints.Remembered...)
				s.readLive(ctx, backend.Dir(p.Local))
				s.LastPack = patchstate.LastPack(ctx, backend.Dir(p.Local))
				s.wantsPatches = patchstate.IsWanted(ctx, backend.Dir(p.Local))
			}
			if s.Role == roleNone && st.Epoch() > 0 { // it has no state, but its log knows it
				s.Role, s.Lineage, s.Epoch = roleMaster, st.Lineage, st.Epoch()
			}
		case s.Condition.Name == conditionUndelivered, // the repository would take this promotion for another one's
			s.Condition.Name == node.ConditionRefused && s.isOfAnother(host, repo), // a copy of it may be outdated
			len(repo.Epochs) == 0: // it was lost, or is not readable now, and tells nothing
			_, sight, refusal = s.judgeLog(ctx, p.Source, st, true)
			if refusal.Name == "" {
				s.explainNewServer(host, sight, st)
			}
		default:
			sight, refusal = s.judgeTarget(ctx, places[0], repo, p.Source, st)
		}
		if s.Condition.Next == "" && concernsMaster(refusal.Name, i == 0) {
			s.replace(refusal)
		}
		if s.Condition.Name == node.ConditionNoMaster && refusal.Name == node.ConditionSuperseded {
			replaceUnfinished(s, refusal)
		}
		// A stale master, perhaps this host, may have gone on where a promotion is not recorded. Its entries, journals
		// and hints are no part of this history.
		head := sight.Line().At
		outdated := head.Epoch < st.Epoch() || refusal.Name == conditionUndelivered
		if outdated {
			head = lastShared(sight.Line(), st.Line())
		}
		c := Copy{place: p.Source, Where: p.Source.String(), Unknown: !sight.Known}
		switch {
		case i > 0 && c.Unknown && sight.Err != nil: // whether it is this host's is no question
			c.setUnreadable(sight.Err, refusal.step)
		case refusal.Name != "" && refusal.Name != conditionUndelivered: // that keeps nothing from arriving
			c.setProblem(refusal.Message, refusal.step)
			if refusal.Name == s.Condition.Name && !slices.ContainsFunc(s.Copies, s.isCondition) {
				c.cause = s.Condition.Message
			}
		default:
			if err := s.measure(ctx, &c, p, head); err != nil {
				return err
			}
			if dir := places[0].Local; dir != "" && repo.Known && c.isCounted() && !outdated {
				c.LastTID = max(c.LastTID, hints.ReadLive(ctx, backend.Dir(dir)).LastDelivered(c.Where, head.Name))
			}
			if c.isCounted() && !outdated && (s.Live == nil || !*s.Live) {
				c.readJournal(ctx, head.Name)
			}
			if c.unlogged == noBackupYet {
				s.explainEmpty(ctx, &c, places, i)
			}
		}
		if dir := places[0].Local; dir != "" && repo.Known && c.Problem == "" {
			c.locks = hints.LocksOf(ctx, backend.Dir(dir), p.Source)
		}
		s.addCopy(ctx, c, p, i == 0, host)
	}
	if len(places) > 0 && places[0].Local != "" && repo.Known {
		addRememberedStandbys(ctx, s, backend.Dir(places[0].Local), host)
	}
	s.dropEndedStandbys(ctx, places, repo)
	s.readEvidence(ctx, places)
	s.readMasterSince(ctx)
	return nil
}

// replaceUnfinished replaces the condition that a promotion is unfinished, because another copy has a finished one.
// The advice to promote this host would make a second master.
func replaceUnfinished(s *Status, superseded condition) {
	for i := range s.Copies {
		if c := &s.Copies[i]; s.isCondition(*c) {
			c.setProblem(superseded.Message, superseded.step)
			c.cause = superseded.Message
		}
	}
	s.replace(superseded)
}

// addCopy adds a repository of a master with its records, and the standbys that follow it, except that of host.
func (s *Status) addCopy(ctx context.Context, c Copy, p Place, isOwn bool, host string) {
	if s.Copies = append(s.Copies, c); !c.Unknown {
		s.readRecords(ctx, &s.Copies[len(s.Copies)-1], p, isOwn)
		s.readHolds(ctx, p.Source)
		s.readStandbys(ctx, p.Source, host)
	}
}

// judgeTarget finds out whether a target can continue with what the repository has.
func (s *Status) judgeTarget(ctx context.Context, p Place, own history.Sight,
	target backend.Source, st node.State) (history.Sight, condition) {
	repo, log, line := p.Source, repository.ReadLog(target), own.Line()
	v := history.View{Log: log.Sight(ctx, line, history.Hint{}), Node: history.Node{Lineage: own.Lineage,
		Role: history.Master, Line: line}}
	if len(v.Log.Epochs) > 0 {
		from := repository.ReadLog(repo)
		at, err := from.Read(ctx, line.At.Name)
		if err == nil {
			if v.Node.ID, v.Node.Kind = at.Node, at.Kind; st.Node != "" && at.Node != st.Node {
				v.Node.Role = history.Standby // as ship does: another host has written what is there last
			}
			v.Origin, err = continuity.Origin{Repository: repo, Log: from, Line: line, Data: s.Data,
				Hint: hints.OfTarget(ctx, repo, target.String())}.Of(ctx, log, v.Log)
		}
		if err != nil {
			v.Log.Err = err
		}
	}
	d := history.Judge(history.Ship, v)
	if d.Rule == history.WentBack { // or a backup was made and shipped since the repository was read
		head := v.Log.Hint().Head
		if now, err := repository.ReadLog(repo).Read(ctx, head.Name); err == nil && now.Ref() == head {
			return v.Log, condition{}
		}
	}
	if err := auditstate.ChangeBehind(ctx, d, target, repo); err != nil {
		return v.Log, conditionOf(err)
	}
	if err := (auditstate.Used{Data: s.Data}).Away(ctx, d, backend.Dir(p.Local), line.At, log); err != nil {
		s.away = conditionOf(err)
		return v.Log, s.away
	}
	return v.Log, s.explain(ctx, target, log, d, st)
}

// concernsMaster reports whether what keeps a place from being written is a condition of the master, too.
func concernsMaster(condition string, isOwn bool) bool {
	switch condition {
	case "", node.ConditionNoSource:
		return false
	case node.ConditionSuperseded, node.ConditionHanded, conditionSplit, conditionUndelivered:
		return true
	}
	return isOwn
}

// findRepozo looks for chains of repozo in a repository without a log.
func (c *Copy) findRepozo(ctx context.Context, src backend.Source) {
	repo, err := repository.Open(ctx, src)
	if err != nil {
		return
	}
	if chains, _, err := repo.Chains(ctx); err == nil && len(chains) > 0 {
		c.setUnlogged(onlyRepozo, runBackup())
	}
}

// explainEmpty finds out whether a place without a log gets its first backup, or has lost the log. Then backup or ship
// refuses it, and this is the problem of the copy.
func (s *Status) explainEmpty(ctx context.Context, c *Copy, places []Place, i int) {
	var err error
	if own := places[0].Source; i == 0 {
		err = hints.ReadOwn(ctx, own).CheckLost(own, s.Data, s.blobs)
		c.findRepozo(ctx, own)
		s.explainEmptied(ctx, c, places)
	} else {
		c.setUnlogged(noBackupYet, fault.Stepf("if the target should have backups, check its path and its mount\n"+
			"if the target is new, fill it: %s", fault.Run("ship", "--all", "--target", c.Where)))
		var entries []fs.DirEntry
		if entries, err = places[i].Source.List(ctx, ""); err == nil {
			err = repository.CheckUnlogged(ctx, own, c.Where, entries)
		}
	}
	if err != nil {
		c.fail(err)
	}
}
