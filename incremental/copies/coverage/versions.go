package coverage

import (
	"context"
	"fmt"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
)

// keepsVersions is the kind of the note about a bucket in which a prune frees no space.
const keepsVersions = "keeps-versions"

// advisedDays is how long the advised lifecycle rule keeps old versions, unless the locks last longer.
const advisedDays = 35

// Versions finds the buckets that keep the old versions of removed files.
type Versions struct {
	Repository backend.Dir // whose hints have the last answers; "": this host has none
	// MayAsk allows requests for the settings of a bucket with versions. A reading that repeats uses the last answer.
	MayAsk bool
}

// Notes returns a note if no lifecycle rule is known to expire the old versions in a copy. Something must have been
// read from the copy before.
func (v Versions) Notes(ctx context.Context, src backend.Source) []Note {
	bucket := backend.VersionsOf(src)
	if bucket == nil {
		return nil
	}

	const keeps = "keeps what prune removes as old versions"
	const unless = keeps + ", unless a lifecycle rule expires those; "
	rule := describeRule(src, bucket)
	var message string
	var step fault.Step
	switch v.answerOf(ctx, src.String(), bucket) {
	case backend.VersioningOff, backend.RuleExpires:
		return nil
	case backend.NoRule:
		message = keeps + ", and no lifecycle rule expires those"
		step = fault.Stepf("add %s\nthen run %s", rule, fault.Run("status"))
	case backend.RulesDenied:
		message = unless + "this account may not read the rules"
		step = fault.Stepf("allow the account s3:GetLifecycleConfiguration, and run %s\nthe bucket needs %s",
			fault.Run("status"), rule)
	case backend.RulesNotShown:
		message = unless + "the store does not show its rules"
		step = fault.Text("let the store's own tools expire the old versions, and no current objects; the note " +
			"stays while the bucket has versioning")
	default:
		message = unless + "the rules have not been read"
		step = fault.Stepf("read them with %s", fault.Run("status"))
	}
	return []Note{newNote(keepsVersions, src, message, step)}
}

// answerOf returns the new answer of a bucket, or else its last one.
func (v Versions) answerOf(ctx context.Context, name string, bucket backend.Versioned) (answer backend.OldVersions) {
	if v.MayAsk {
		answer, _ = bucket.AskOldVersions(ctx) // check reports an outage
	}
	if v.Repository == "" {
		return answer
	}

	hint := hints.ReadPrune(ctx, v.Repository)
	last := hint.OldVersions[name]
	if answer == "" || answer == last {
		return last
	}
	hint.OldVersions[name] = answer
	_ = hint.Write(ctx, v.Repository) // only the status page would miss it
	return answer
}

func describeRule(src backend.Source, bucket backend.Versioned) string {
	days := int64(advisedDays)
	if locks := backend.LocksOf(src); locks != nil {
		days = max(days, int64((locks.LockLength()+day-1)/day))
	}
	return fmt.Sprintf("a lifecycle rule for the prefix %q that expires only noncurrent versions: "+
		"NoncurrentVersionExpiration, for example after %d days", bucket.Prefix(), days)
}
