// Package history is the log of a repository: one numbered, hash-chained history of a database, and the one judge of
// who may write what.
//
// Everything that happens to a database is an entry: a small file under the next number of its epoch, which is
// created exclusively, and never changed, replaced or renamed. An entry names the hash of the one before it. So two
// hosts never write the same place in history, "nothing new" is two reads of known names, and an equal hash proves
// an equal past.
//
// # What is where
//
//	entry.go, name.go    the format of an entry and of its name; what is read is bounded and has one encoding
//	migrated.go          entries that stand for what was stored before there was a log
//	place.go             what a log needs of a place: read, create exclusively, list
//	log.go               reading and extending the log of one place
//	sight.go             what the judge has to know of a log, read with few questions
//	timeline.go          timelines, what a log lacks, and where two logs part
//	view.go              what a question is judged by: a Node and the Sight of a log
//	judge.go             Judge, a pure function from a View to a Verdict; a master, and judge_standby.go a standby
//	verdict.go           what each verdict says, its exit code, the way on, and the step that the command does next
//
// A command is a loop: read a Sight, ask Judge, do the one Step of the verdict, and begin again, until the step is
// Stop. Every step is one durable write, so a command that dies is the same as a command that was not continued. The
// tests explore all interleavings of such loops on several nodes.
//
// # Promises
//
//   - Of all who create one name exactly one wins and knows it. Whoever got no answer knows that it does not know.
//   - What cannot be read, reached or understood is Unreadable. It is never taken for an empty log, or for "nobody was
//     promoted". The one thing that it allows is a promotion that says that nobody could be notified.
//   - A log holds one history. Of two promotions to one epoch it takes one; the other is told so (TwoHistories).
//   - Nothing follows an entry that closes an epoch, and an epoch begins only behind one.
//   - At most one master can write the newest epoch of a log.
//   - A promotion that says that it drained has applied everything that its repository had.
//   - A standby applies only the entry that follows what it has, or a full that holds all that it has.
//   - Every refusal names a way on, and the ways on lead to one master that all others follow.
//
// # Decisions
//
// Names prove nothing. A standby is current, and a target has everything, when the log has its own entry with its
// own hash and no entry of the next number. An absent next number alone says nothing of whose log it is.
//
// Data is created exclusively too. If the name of a data file exists with other bytes, the caller stops and judges
// again. It may rename the file to quarantine only after the entry that names it was found off the timeline, by
// hash, or after a while in which no entry named it: its host publishes the data first, and then the entry.
//
// A log decides within one repository. Two promotions to one epoch in two repositories are two histories, however many
// promotions follow: a person decides. A promotion to a later epoch wins by itself only over a log whose newest epoch
// begins with the same entry. What lies beyond its fork point there is stale.
//
// A master that went back to an older moment gives numbers a second time. Of its two branches, the one that led to a
// later promotion counts: the other is Outdated, never replaces it, and a standby that has applied it rejoins.
//
// Closed belongs to one repository. It is written by whoever brings a promotion there, at that log's next free
// number, and is never copied. So a number may be closed in one log and a delta in another of the same history
// (Closing, not Other). Ship sends what a target lacks of an epoch before it closes the epoch there.
//
// Taken closes the epoch. It names the promotion, so that after it nobody writes closed, and the successor that died
// continues under the same id. Any node may begin the next epoch instead; the exclusive creation decides. The offer
// names an acceptance id, which the successor's status shows in one repository only: a copy of the offer in another
// repository decides nothing.
//
// An id that may have been used is forgotten only when the log shows the epoch that it wanted: then the node is that
// epoch's master, or has lost the race. The bytes of a promoted entry are in the node's state before they are first
// created, and a promotion that cannot be delivered uses the same bytes: so a lost answer cannot become a second
// promotion.
//
// A closed epoch without a successor is a verdict of its own, NoMaster. The way on is a promotion, on any node, the
// old master included. A promotion is also the way on when the begin of the newest epoch belongs to a node that has
// forgotten it.
//
// A target follows every change of master, whatever entries the new master has. An epoch that began alike in both logs
// and has ended is closed where the target stands, and a full bridges the gap. Within the newest epoch a target may
// hold another branch of the same master, so there a bridge needs evidence: the database has the target's last
// transaction, or a pack explains its absence. A target gets no delta that it could not apply (NeedsFull).
//
// A repository on a dead history is begun anew: its whole log and data are renamed to quarantine. It is a named
// operation, never a consequence of a verdict.
//
// Every log has the number 0 of every epoch of its timeline. They are small; retention does not remove them, and
// ship sends them to an empty target. The first who writes to a log after listing it, and whoever has closed an
// epoch there, lists once more before beginning the next epoch: an entry that another host wrote behind a hole is
// then closed as well.
//
// A new target gets the newest chain, and a source that was pruned sends what it has: then a full arrives across a
// hole. Whoever probes the next number does not see it. So a log without increments is always listed, and whoever
// knows of a hole in the newest epoch also probes the begin of the next epoch: the hole may hold the end of this one.
//
// # What a crash leaves
//
//	before the entry         data without an entry: the next run of the same host completes or quarantines it
//	creation without answer  the entry or not; the same creation again tells, by the bytes
//	entry, before the state  the log is ahead of the state: RecordOwn, Assumed
//	state "promoting"        the same command continues under the same id
//	closed, and no more      NoMaster: the promotion continues, or another begins the epoch
//	offer in the own log     ship brings it to the successor's log; there the next number decides
//	promoted, undelivered    the next backup or ship closes the old epoch and begins the new one there
package history
