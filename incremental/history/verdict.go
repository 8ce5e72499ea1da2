package history

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"zodbrepl/internal/fault"
)

// Step is what a command does next, after a verdict.
type Step int

// The steps. After each the command reads the log again and asks again.
const (
	Stop           Step = iota // nothing: the verdict is the command's result
	CreateBegin                // create the begin of a new lineage
	CreateNext                 // publish an increment under the entry's name
	CreateClosed               // create closed under the entry's name, for the promotion
	CreatePromoted             // create the promoted entry, whose bytes the state holds since before the first try
	CreateOffer                // create the offer under the entry's name
	CreateTaken                // state: taking, with an id; then create taken under the entry's name
	CopyNext                   // copy the next entry, its data first
	CopyOutcome                // copy the entry of that name into the node's own log
	CopyPromoted               // close the epoch in the node's own log and copy the promoted entry there
	ApplyNext                  // apply the entry of that name, or move the boundary to it when it has no data
	ApplyFull                  // apply the chain of that full, if it holds all that Data.fs has
	RecordHead                 // the state follows the node's own log: it died before it wrote its state
	RecordPromoted             // state: promoted, at the entry; Blind: that nobody can be told yet
	RecordStandby              // state: standby, at the entry; no promotion under way
	CutBack                    // rejoin: cut Data.fs back to what is common, and save the rest
)

// Rule names a verdict. Every rule has one text and one exit code.
type Rule string

// The rules. The table below has their texts.
const (
	MayBegin       Rule = "may begin"
	MayPublish     Rule = "may publish"
	RecordOwn      Rule = "record own"
	MustClose      Rule = "must close"
	MustPromote    Rule = "must promote"
	MustSend       Rule = "must send"
	NothingNew     Rule = "nothing new"
	TargetAhead    Rule = "target ahead"
	Outcome        Rule = "outcome"
	Current        Rule = "current"
	Waiting        Rule = "waiting"
	Behind         Rule = "behind"
	BehindByFull   Rule = "behind by a full"
	MayTake        Rule = "may take"
	Assumed        Rule = "assumed"
	Blind          Rule = "blind"
	MayOffer       Rule = "may offer"
	HandedOver     Rule = "handed over"
	MustRejoin     Rule = "rejoins"
	NothingToDo    Rule = "nothing to rejoin"
	Unreadable     Rule = "unreadable"
	StateUnknown   Rule = "state unknown"
	Foreign        Rule = "foreign lineage"
	TwoHistories   Rule = "two histories"
	OtherWriter    Rule = "other writer"
	SameName       Rule = "same name"
	WentBack       Rule = "went back"
	Outdated       Rule = "outdated"
	StaleOrigin    Rule = "stale origin"
	Parted         Rule = "parted"
	Superseded     Rule = "superseded"
	NoMaster       Rule = "no master"
	OfferOpen      Rule = "offer open"
	IsStandby      Rule = "is a standby"
	IsMaster       Rule = "is the master"
	StaleSource    Rule = "stale source"
	Emptied        Rule = "emptied"
	NotBegun       Rule = "not begun"
	RolledBack     Rule = "rolled back"
	Gap            Rule = "gap"
	Diverged       Rule = "diverged"
	LostRace       Rule = "lost the race"
	OfferGone      Rule = "offer gone"
	NoSuccessor    Rule = "no successor"
	NotShipped     Rule = "not shipped"
	NothingApplied Rule = "nothing applied"
	Incomparable   Rule = "incomparable"
	NeedsFull      Rule = "needs a full"
)

// Verdict is the answer to a question.
type Verdict struct {
	Rule      Rule
	Step      Step
	Place     string // of the log in question
	Entry     Ref    // that the step or the text is about; its hash may be unknown
	Host      string // the other host, if one is known
	Promotion string // id
	Err       error  // of Unreadable, and the paths of OtherWriter
}

// writers are the one that has written the head of an epoch, and the one that wants to continue.
type writers struct{ host, path, ownHost, ownPath string }

func (w writers) Error() string {
	if w.path == "" || w.host == "" {
		return "the last backup is from another node"
	}
	text := fmt.Sprintf("the last backup is of %s on %s", w.path, w.host)
	if w.ownPath == "" || w.ownHost == "" { // a node that has neither a state nor an entry in the log
		return text
	}
	return fmt.Sprintf("%s, and this node is %s on %s", text, w.ownPath, w.ownHost)
}

// sentence is the one text of a rule. {place}, {entry}, {host} and {epoch} are replaced.
type sentence struct {
	kind       error // nil with fails: exit code 1
	fails      bool
	what, kept string
	next       advice
}

// advice is the next step of a rule: a format with a %s for each command, and a line for each alternative.
type advice struct {
	format   string
	commands []fault.Command
}

func advise(format string, commands ...fault.Command) advice { return advice{format, commands} }

const ifCopy = "if this host is a copy of the master, or its former server, stop its zodbrepl jobs\n"

const rejoinHere = "rejoin, which saves and lists the transactions that only this node has: %s"

var sentences = map[Rule]sentence{
	MayBegin:    {what: "a new history begins in {place}"},
	MayPublish:  {what: "{entry} is the next entry in {place}"},
	RecordOwn:   {what: "{entry} in {place} was published by an interrupted run on this host"},
	MustClose:   {what: "{entry} closes epoch {epoch} in {place}"},
	MustPromote: {what: "{entry} begins epoch {epoch} in {place}"},
	MustSend:    {what: "{entry} is the next entry to ship to {place}"},
	NothingNew:  {what: "{place} has everything"},
	TargetAhead: {what: "{place} has all entries of this repository, and later ones"},
	Outcome:     {what: "{entry} in {place} decides the offer"},
	Current:     {what: "Data.fs has everything that {place} has"},
	Waiting:     {what: "there is no entry yet"},
	Behind:      {what: "{entry} is the next entry to apply from {place}"},
	BehindByFull: {
		what: "the full backup {entry} is the next entry to apply from {place}: earlier entries are missing"},
	MayTake: {what: "the master offers its role with the entry before {entry} in {place}"},
	Assumed: {what: "this host began epoch {epoch} in {place}"},
	Blind: {what: "this host becomes the master without its repository {place}: the old master cannot be notified yet",
		next: advise("stop the old master's ZEO server now: its latest transactions may be missing here\n" +
			"then mount or reconnect {place}, and back up to it, which records the promotion there")},
	MayOffer: {what: "{host} accepts the role and has everything"},
	HandedOver: {what: "{host} has taken over as master with {entry} in {place}",
		next: advise("on this host, start %s\n"+
			"if {host} is lost before it begins the next epoch: %s",
			fault.Run("watch"), fault.Run("promote"))},
	MustRejoin: {what: "Data.fs is truncated to the part that it has in common with {place}"},
	NothingToDo: {what: "Data.fs has nothing that is missing from {place}",
		next: advise("on this host, start %s", fault.Run("watch"))},
	Unreadable: {fails: true, what: "the log of {place} cannot be read",
		kept: "nothing was written there",
		next: advise("check the mount, the connection and the permissions of {place}")},
	StateUnknown: {fails: true, what: "the state of this node cannot be read: cannot determine its role",
		kept: "nothing was written", next: advise("if you have a copy of the state file, restore it\n"+
			"otherwise let the node rejoin: %s",
			fault.Run("rejoin"))},
	Foreign: {kind: fault.Diverged, what: "{place} holds the history of another database",
		kept: "nothing was written there",
		next: advise("correct the path: each database needs its own repository and targets\n" +
			"only on a standby that is to follow the other database, move its Data.fs and Data.fs.zodbrepl away")},
	TwoHistories: {kind: fault.Diverged,
		what: "{place} holds another history, written by {host}: two hosts have been the master at once",
		kept: "nothing was written there, and nothing was applied",
		next: advise("compare the two, and decide which host stays the master: %s\n"+
			"then, on the host that you give up, stop ZEO and run, with its usual options and a target of the other "+
			"host as --from: zodbrepl rejoin --yield-promotion\n"+
			"if this host stays the master, before that rejoin back up here without targets (with "+
			"ZODBREPL_TARGETS='[]'), and replace the other history in the targets, which keep it in quarantine: %s",
			fault.Run("diff", "{place}", "DATA.FS"),
			fault.Run("ship", "--anew"))},
	WentBack: {kind: fault.Diverged,
		what: "{place} holds another history of this master: this host, or only its repository, went " +
			"back to an older state, or this host is a copy of the master",
		kept: "nothing was written there",
		next: advise(ifCopy+"if only the repository went back, refill it from the target: %s\n"+
			"if this host went back, to keep the target's history: zodbrepl promote on a standby that has that "+
			"history, then on this host: %s\n"+
			"if there is no such standby, stop ZEO, and resume from the target: %s\n"+
			"to keep this host's history instead, and quarantine the target's: %s",
			refill, fault.Run("rejoin"), Resume,
			fault.Run("ship", "--anew"))},
	Outdated: {kind: fault.Diverged,
		what: "{place} holds a stale history, not the one that led to the last promotion",
		kept: "nothing was written there, and nothing was applied",
		next: advise("to leave {place} as it is, specify an empty directory instead\n"+
			"to quarantine the stale history and refill {place} from a repository that has the promotion: %s",
			fault.Run("ship", "-r", "REPOSITORY", "--all", "--anew", "--target", "{place}"))},
	StaleOrigin: {kind: fault.Diverged,
		what: "the repository holds a stale history, and {place} has the one that led to the last promotion",
		kept: "nothing was written there",
		next: advise("if another host is the master, stop the ZEO server on this host, then: %s\n"+
			"in any case, quarantine the stale history and refill the repository from {place}: %s",
			fault.Run("rejoin"), refill)},
	Parted: {kind: fault.Diverged,
		what: "{place} holds another history than the one that this host has applied: the master " +
			"went back to an older state, or the history there was started anew",
		kept: "nothing was applied",
		next: advise(rejoinHere+"\nto compare the histories first: %s", fault.Run("rejoin"),
			fault.Run("diff", "{place}", "DATA.FS"))},
	OtherWriter: {kind: fault.Refused,
		what: "{place} gets its backups from {host}, which writes epoch {epoch}, and this node has another host " +
			"name or Data.fs path",
		kept: "nothing was written",
		next: advise(ifCopy+"if the master has moved here, or was renamed, run once: %s", adopt)},
	SameName: {kind: fault.Refused,
		what: "this standby has the node name, {host}, and the Data.fs path of the master that writes to {place}",
		kept: "nothing was written there, and nothing was applied",
		next: advise("give this standby a node-name of its own")},
	Superseded: {kind: fault.Refused,
		what: "{host} was promoted (epoch {epoch} in {place}), and this host is no longer the master",
		kept: "no backup was added there",
		next: advise("stop the ZEO server on this host, then rejoin, which saves and lists the transactions that "+
			"only this host has: %s",
			fault.Run("rejoin"))},
	NoMaster: {kind: fault.Refused,
		what: "nobody is the master: {host} has begun a promotion in {place}, and has not finished it",
		kept: "nothing was written",
		next: advise("run zodbrepl promote on the host that is to be the master; on {host}, this continues the "+
			"unfinished promotion\n"+
			"if that is this host: %s", fault.Run("promote", "--data", "DATA.FS", "--from", "{place}"))},
	OfferOpen: {kind: fault.Refused, what: "a handover is pending: the role is offered to a standby in {place}",
		kept: "nothing was written",
		next: advise("keep ZEO stopped, and run handover, which waits for the outcome or withdraws the offer: %s\n"+
			"to withdraw the offer at once: %s\n"+
			"if {place} is permanently lost, promote this host with its own repository: %s", fault.Run("handover"),
			fault.Run("handover", "--cancel"), fault.Run("promote", "--data", "DATA.FS", "-r", "REPOSITORY"))},
	IsStandby: {kind: fault.Refused, what: "this host is a standby: only a master is backed up or hands over",
		kept: "nothing was written",
		next: advise("run this command on the master, and disable any backup timer, service or cron line here\n"+
			"if the master is lost, promote this host: %s", fault.Run("promote"))},
	IsMaster: {kind: fault.Refused, what: "this host is the master already (epoch {epoch}), as far as {place} shows",
		kept: "nothing was changed",
		next: advise("nothing is needed on the master: rejoin is for the former master, watch and promote for " +
			"a standby\n" +
			"only if another host was promoted since: keep ZEO stopped here, and give that host's target as --from")},
	StaleSource: {kind: fault.Gap, what: "{place} is out of date: this host has applied later backups",
		kept: "Data.fs is unchanged",
		next: advise("if another repository has the later backups, ship from it to {place}, or follow it instead\n"+
			"if the history in {place} was started anew: %s", fault.Run("rejoin"))},
	Emptied: {kind: fault.Gap, what: "{place} has no backups, although this host has applied or made some",
		kept: "Data.fs is unchanged",
		next: advise("check that {place} is mounted, and is the right path\n" +
			"if it was emptied, run zodbrepl backup on the master, which fills it again")},
	NotBegun: {kind: fault.Gap, what: "{place} has no backups by zodbrepl: cannot determine the master",
		kept: "Data.fs is unchanged",
		next: advise("check that {place} is mounted\n" +
			"if there was no backup yet, make the first one on the master: zodbrepl backup")},
	RolledBack: {kind: fault.Gap,
		what: "{place} is missing the last backups that this host has written there: files were lost",
		kept: "nothing was written", next: advise("copy them back from a target: %s",
			fault.Run("ship", "-r", "TARGET", "--all", "--target", "{place}"))},
	Gap: {kind: fault.Gap,
		what: "{place} is missing the next backup that this host needs, or its file in log/, and has no later " +
			"full backup",
		kept: "Data.fs is unchanged", next: advise("run zodbrepl ship on the master, which puts back lost files\n"+
			"if the gap remains, make a full backup on the master: %s",
			fault.Run("backup", "--full"))},
	Diverged: {kind: fault.Diverged,
		what: "this host has transactions of the former master that the new master in {place} does not have",
		kept: "Data.fs is unchanged",
		next: advise(rejoinHere, fault.Run("rejoin"))},
	LostRace: {kind: fault.Refused, what: "{host} was promoted first (epoch {epoch} in {place})",
		kept: "this node is a standby", next: advise("to follow the new master, start %s", fault.Run("watch"))},
	OfferGone: {what: "the offer was withdrawn, or decided otherwise",
		next: advise("to follow {place}, start %s", fault.Run("watch"))},
	NoSuccessor: {kind: fault.Refused, what: "no standby of {place} accepts the role and has everything",
		kept: "this host is the master", next: advise("start zodbrepl watch --accept-handover on the successor")},
	NotShipped: {kind: fault.Refused, what: "{place} does not end with the last backup of this host",
		kept: "this host is the master", next: advise("%s, then hand over again", fault.Run("ship"))},
	NothingApplied: {kind: fault.Refused, what: "this node has applied nothing", kept: "nothing was changed",
		next: advise("let watch catch up first\notherwise recover a Data.fs")},
	Incomparable: {kind: fault.Gap,
		what: "{place} ends with a backup that this repository does not have, and nothing shows that this " +
			"database continues it: the target may hold another history",
		kept: "nothing was sent there",
		next: advise("see who wrote the last entries there: %s\n"+
			"if the history of this host is right, ship to a new, empty target, and keep that one",
			fault.Run("log", "-r", "{place}"))},
	NeedsFull: {kind: fault.Gap,
		what: "{place} is missing increments that it cannot get any more: it needs a full backup",
		kept: "its recovery points are unchanged",
		next: advise("the next backup on the master makes one; to make it now: %s", fault.Run("backup", "--full"))},
}

var adopt = fault.Run("backup", "--adopt")

// Resume takes a master that went back to an older state to the newest state of its target.
var Resume = fault.Run("recover", "--in-place", "--at", "latest")

// refill replaces the history in the own repository by that of the place.
var refill = fault.Run("ship", "-r", "{place}", "--all", "--anew", "--target", "REPOSITORY")

// OK reports whether the verdict is no failure.
func (v Verdict) OK() bool { s := sentences[v.Rule]; return s.kind == nil && !s.fails }

// Text returns the one sentence of the verdict.
func (v Verdict) Text() string {
	if v.Rule == Diverged && v.Entry == (Ref{}) {
		return v.fill("{place} has no backup of the master that this host followed: its Data.fs may be stale")
	}
	return v.fill(sentences[v.Rule].what)
}

// Next returns the way on, "" when there is nothing for a person to do.
func (v Verdict) Next() string { return v.NextStep().String() }

// NextStep returns Next with its commands as values, so that the command line can complete them.
func (v Verdict) NextStep() fault.Step {
	own := v.step(sentences[v.Rule].next)
	if w, ok := errors.AsType[writers](v.Err); ok && w.path == w.ownPath { // a container has a new name each time
		return v.step(advise(ifCopy+"if the master has moved here, or was renamed, run once: %s\n"+
			"if this is the master in a new container, set node-name to {host}", adopt))
	}
	if v.Rule == OtherWriter && v.Err == nil { // of a shipment: the repository ends before the other's backups
		return v.step(advise(ifCopy+"if the master has moved back here, replace the repository with that of {host} "+
			"or with an empty one, and run once: %s", adopt))
	}
	// The place knows best whom it admits, which key or option it needs, and which file is damaged.
	if v.Rule == Unreadable &&
		(errors.Is(v.Err, fs.ErrPermission) || errors.Is(v.Err, fault.Usage) || errors.Is(v.Err, fault.Corrupt)) {
		return cmp.Or(fault.NextStep(v.Err), own)
	}
	return own
}

// NextStepWithoutQuarantine is NextStep for a place where ship refuses --anew: a bucket, or an encrypted target.
func (v Verdict) NextStepWithoutQuarantine() fault.Step {
	next := sentences[v.Rule].next
	switch v.Rule {
	case TwoHistories, WentBack, Outdated: // their last alternative is the quarantine
		kept := next.format[:strings.LastIndex(next.format, "\n")]
		next = advise(kept+"\nto keep this host's history, ship to a new prefix or directory: a bucket or an "+
			"encrypted target holds only one", next.commands[:strings.Count(kept, "%s")]...)
		return v.step(next)
	}
	return v.NextStep()
}

func (v Verdict) step(next advice) fault.Step {
	commands := make([]any, len(next.commands))
	for i, template := range next.commands {
		command := fault.Run(template.Name)
		for _, arg := range template.Args() {
			command = command.With(v.fill(arg))
		}
		commands[i] = command
		if template == refill && strings.Contains(v.Place, "://") { // ship reads only a plain directory
			commands[i] = fault.Text("move the contents of the repository away, and back up again")
		}
	}
	values := v.values()
	for i, value := range values { // they become part of a format
		values[i] = strings.ReplaceAll(value, "%", "%%")
	}
	return fault.UnlessLater(v.Err, fault.Stepf(strings.NewReplacer(values...).Replace(next.format), commands...))
}

func (v Verdict) fill(s string) string { return strings.NewReplacer(v.values()...).Replace(s) }

// values returns each placeholder of a sentence, followed by its value. No value is empty.
func (v Verdict) values() []string {
	entry, epoch := v.Entry.String(), fmt.Sprint(v.Entry.Epoch)
	if v.Entry.Epoch == 0 { // the log does not have the first entry of the epoch
		entry, epoch = "(unknown entry)", "(unknown)"
	}
	return []string{"{place}", cmp.Or(Printable(v.Place), "the repository"), "{entry}", entry,
		"{host}", cmp.Or(Printable(v.Host), "another host"), "{epoch}", epoch}
}

// Error returns the failure that the verdict is, nil when it is none.
func (v Verdict) Error() error {
	if v.OK() {
		return nil
	}
	s := sentences[v.Rule]
	return fault.New(s.kind, "%s", v.Text()).Keeping("%s", v.fill(s.kept)).Remedy("%s", v.NextStep()).Because(v.Err)
}

// errNotSeen is the reason of an Unreadable log that nobody has looked at.
var errNotSeen = errors.New("no attempt was made to read it")
