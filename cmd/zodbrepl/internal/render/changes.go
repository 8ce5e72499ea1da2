package render

import (
	"cmp"
	"fmt"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/browse/period"
)

// ActionText returns what a user did to an item, and when.
func ActionText(a period.Action, it period.ChangedItem, users Users) string {
	text := a.Kind
	switch {
	case a.Kind == period.Transition:
		text = transitionText(a.ReviewState)
	case a.Kind == browse.Unknown:
		text = "perhaps created or changed"
	case a.Kind == browse.Deleted && a.TID == 0:
		text += " after " + ui.LocalTIDTime(it.LastTID)
	case a.FormerPath != "":
		text += " from " + graph.Typable(a.FormerPath)
	}
	if a.TID == 0 {
		return text + "; it is not known when or by whom"
	}

	if a.User != "" {
		text += " by " + users.Text(a.User)
	}
	text += ", " + ui.LocalTime(a.Time)
	if a.Changed != nil {
		text += ": " + strings.Join(content.Labels(a.Changed), ", ")
	}
	return text
}

// RevisionText returns what a revision has changed. A transition stands for the attributes that it writes.
func RevisionText(r itemhistory.Revision) string {
	labels := content.Labels(r.Changed)
	if r.ReviewState != "" {
		others := content.Labels(content.WithoutTransition(r.Changed))
		labels = append([]string{transitionText(r.ReviewState)}, others...)
	}
	return cmp.Or(strings.Join(labels, ", "), "(nothing)")
}

func transitionText(reviewState string) string { return fmt.Sprintf("set to %q", reviewState) }
