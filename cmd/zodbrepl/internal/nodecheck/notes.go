package nodecheck

import (
	"context"
	"slices"
	"strings"

	"zodbrepl/incremental/copies/coverage"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/surplus"
)

// savedNotes returns a note for each file in which rejoin or watch has saved transactions.
func savedNotes(data string) (notes []coverage.Note) {
	files, _ := diff.Saved(data) // the status reports a directory that cannot be read
	slices.Sort(files)
	for _, file := range files {
		notes = append(notes, coverage.Note{Kind: "saved-transactions", Repository: file,
			Message: "has transactions that a rollback or a failover has removed", Remedy: surplus.RemovalStep(file)})
	}
	return notes
}

// retentionNotes returns a note for each target that a master prunes by the retention of a former master. It sends no
// request to a target.
func (n Node) retentionNotes(ctx context.Context, s monitor.Status, st node.State) (notes []coverage.Note) {
	if st.Role == node.Standby || n.DB.Configured.Data == "" {
		return nil
	}

	repo := n.readableRepository(s)
	if repo == "" {
		return nil
	}
	for _, target := range n.DB.Targets {
		var settings []string
		for _, rule := range siterecord.Rules(siterecord.Inherited(ctx, repo, target.Name)) {
			settings = append(settings, rule.Name+": "+rule.Value)
		}
		if settings == nil {
			continue
		}
		step := fault.Text("write that into this host's configuration; any other new value replaces it too")
		notes = append(notes, coverage.Note{Kind: "inherited-retention", Repository: target.Name, Remedy: step,
			Message: "is pruned by the longer retention of a former master: " + strings.Join(settings, ", ")})
	}
	return notes
}
