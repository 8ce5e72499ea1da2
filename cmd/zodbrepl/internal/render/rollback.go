package render

import (
	"fmt"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/restore/monitor"
)

// RollbackText says to which transaction a rollback went back, and how to read the work that it has undone.
func RollbackText(r branch.Rollback) string {
	text := "rolled back"
	if r.To != 0 {
		text += fmt.Sprintf(" to transaction %s (%s)", r.To, ui.LocalTIDTime(r.To))
	}
	if r.Undone == 0 {
		return fmt.Sprintf("%s; %s does not have the undone work", text, r.Source())
	}
	return fmt.Sprintf("%s; --at %s reads the undone work", text, r.Undone)
}

// rollbackRows show the last rollback.
func rollbackRows(s monitor.Status, indent string, now time.Time) []ui.Row {
	r := s.LastRollback
	if r == nil {
		return nil
	}
	return []ui.Row{{Label: indent + "rollback", Text: timeWithAge(r.At, now) + ": " + RollbackText(*r)}}
}
