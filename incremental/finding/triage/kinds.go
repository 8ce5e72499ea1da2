package triage

import (
	"cmp"

	"zodbrepl/internal/fault"
)

// Kind is what problems have in common.
type Kind struct {
	Level Level
	Next  fault.Step // unless the problem brings its own
	// Clears has, by the depth of a recorded finding, the examination that ends it after the repair. Without one, the
	// repair itself or any backup does.
	Clears [4]fault.Command
}

// Arguments of the commands of the table, which Fill replaces.
const (
	Copy  = "{copy}" // the repository that the problem is about
	Data  = "{data}"
	Blobs = "{blobs}"
)

var (
	checkFS      = fault.Run("check-fs", "-f", Data)
	checkObjects = checkFS.With("--objects")
	verify       = fault.Run("verify", "-r", Copy)
	verifyBlobs  = verify.With("--blobs", Blobs)
	compare      = fault.Run("verify", "-f", Data, "-r", "REPOSITORY")
	drill        = fault.Run("drill", "-r", Copy)
	tryPrune     = fault.Run("prune", "-r", Copy, "--keep-within", "14d", "--dry-run")

	readWatchLog = fault.Text("check the log messages of watch")
	checkMounts  = fault.Text("check whether a disk or mount of this host is unresponsive")
	runDrill     = fault.Stepf("run %s, and check its output", fault.Run("drill"))
	freeSpace    = fault.Stepf("free disk space%s", fault.OrPrune(Copy))
)

func kind(level Level, next fault.Step) Kind { return Kind{Level: level, Next: next} }

func cleared(level Level, recent, broad, thorough fault.Command) Kind {
	return Kind{Level: level, Clears: [...]fault.Command{1: recent, 2: broad, 3: thorough}}
}

// The kinds that each reading finds again. Those that have a limit begin with [Kind.Early].
var (
	Unreadable   = Kind{Level: Unknown}
	Failure      = Kind{Level: Critical} // the condition of the node, a copy that gets nothing, a blob directory
	Undelivered  = Kind{Level: Warning}
	NoCopy       = kind(Unknown, fault.Text("give the repository with --repository; if it has none, start backups"))
	OldStatus    = kind(Unknown, fault.Stepf("if this continues, %s", checkMounts))
	BadHistory   = kind(Warning, fault.Stepf("for details: %s", verify))
	WatchStopped = kind(Critical, fault.Stepf("start %s", fault.Run("watch")))
	WatchFails   = kind(Critical, readWatchLog)
	WatchUnknown = kind(Unknown, readWatchLog) // it starts or stops
	BackupLag    = kind(Critical, fault.Text("check that zodbrepl backup runs, and read its log messages"))
	StandbyLag   = kind(Critical,
		fault.Text("check that zodbrepl watch runs on the standby, and read its log messages"))
	StandbyUnfit = kind(Warning,
		fault.Text("run zodbrepl check on the standby; if it has a damaged object, this host probably has it too"))

	LiveFails = kind(Critical, fault.Text("check the log messages of the live backup"))
	LiveHangs = kind(Critical, checkMounts)
	LiveLag   = kind(Critical,
		fault.Text("check whether the disk or connection is slow, or a large increment is being copied"))

	DrillFailed = Kind{Level: Critical, Next: runDrill, Clears: [4]fault.Command{drill}}
	DrillDue    = kind(Critical, runDrill)
	KeyDrillDue = kind(Warning, fault.Stepf("on a host that has recovery.key: %s",
		fault.Run("drill", "-r", Copy, "--key", "RECOVERY.KEY")))
	VerifyDue = kind(Critical, fault.Stepf("run each night: %s", fault.Run("verify", "--max-time", "30m")))
	LocksDue  = kind(Warning, fault.Stepf("run %s, and correct any error that it reports",
		fault.Run("ship", "--target", Copy)))

	Held        = Kind{Level: Warning} // expired chains; each hold has its own step
	NoSpace     = kind(Critical, freeSpace)
	NoInodes    = kind(Critical, fault.Text("remove files that are not needed; df -i shows the inodes of each disk"))
	LongHistory = kind(Warning, fault.Stepf("retain fewer recovery points; to see what a prune could remove: %s",
		tryPrune.With("--cut-chains")))

	NoSpaceForSite = kind(Critical,
		fault.Text("free space on that disk, or enlarge it: when it is full, no commit can be stored there"))
)

// recorded has the kinds of package finding. A warning endangers no data that is backed up.
var recorded = map[string]Kind{
	"damaged-data":           cleared(Critical, fault.Command{}, checkFS, checkFS),
	"altered-data":           {Level: Critical},
	"damaged-objects":        cleared(Critical, checkObjects, checkObjects, checkObjects.With("--blobs", Blobs)),
	"dangling-references":    cleared(Warning, checkObjects, checkObjects, fault.Run("verify")),
	"incomplete-end":         cleared(Warning, fault.Command{}, checkFS, checkFS),
	"unordered-tids":         cleared(Warning, fault.Command{}, checkFS, checkFS),
	"lost-transactions":      {Level: Critical},
	"replaced-under-server":  {Level: Critical},
	"abandoned-transactions": {Level: Critical},
	"damaged-repository":     cleared(Critical, verify.With("--quick"), verify, verify),
	"damaged-blobs":          cleared(Critical, verifyBlobs.With("--quick"), verifyBlobs.With("--quick"), verifyBlobs),
	"misnamed-blob":          {Level: Critical},
	"uncompared-data":        {Level: Warning},
	"damaged-chain":          {Level: Critical},
	"linked-blobs":           {Level: Warning},
	"unsaved-blobs":          {Level: Critical},
	"blobs-left-out":         {Level: Warning},

	"unfinished-check-fs":     cleared(Warning, checkFS, checkFS, checkFS),
	"unfinished-object-check": cleared(Warning, checkObjects, checkObjects, checkObjects.With("--blobs", Blobs)),
	"unfinished-comparison":   cleared(Warning, compare, compare, compare),
	"unfinished-verify":       cleared(Warning, verify.With("--quick"), verify.With("--quick"), verify),
	"unfinished-blob-audit":   cleared(Warning, verifyBlobs.With("--quick"), verifyBlobs.With("--quick"), verifyBlobs),
	"unfinished-drill":        cleared(Warning, drill, drill, drill),
}

// Recorded returns a kind of package finding. One of a later release is critical.
func Recorded(name string) Kind { return cmp.Or(recorded[name], Failure) }

// Early returns the kind before its limit is reached.
func (k Kind) Early() Kind {
	k.Level = Warning
	return k
}

// With returns the kind with the next step of a problem, if that has one.
func (k Kind) With(next fault.Step) Kind {
	k.Next = cmp.Or(next, k.Next)
	return k
}

// Fill replaces the arguments of the commands of a step that are among the keys of values.
func Fill(step fault.Step, values map[string]string) fault.Step {
	return step.Map(func(c fault.Command) fault.Command {
		if len(c.Args()) == 0 {
			return c
		}
		filled := fault.Run(c.Name)
		for _, arg := range c.Args() {
			filled = filled.With(cmp.Or(values[arg], arg))
		}
		return filled
	})
}
