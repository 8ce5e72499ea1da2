package lostwork

import (
	"fmt"
	"strings"
	"unicode"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/browse/period"
	"zodbrepl/restore/browse/statediff"
)

// MatchCommand returns the command that writes the wanted file of an item, exports the item, or shows a current tool.
// hasMoment: the search was of the state at --at.
func MatchCommand(m inventory.Match, hasMoment bool) fault.Command {
	which := ItemOptions(m.Item, m.HadPath)
	if m.IsDeleted || hasMoment {
		which = append(which, "--at", LastMoment(m.Removal, m.LastTID))
	}

	switch {
	case m.File != nil && m.File.Field != "":
		return fault.Run("dump", which...).With("--field", m.File.Field, "-o", m.File.Name)
	case m.File != nil:
		return fault.Run("dump", which...).With("-o", m.File.Name)
	case m.IsTool && !m.IsDeleted:
		return fault.Run("show", which...)
	case m.HasParent:
		which = append(which, "--cut-parents")
	}
	return fault.Run("export", which...).With("-o", ExportName(m.Item))
}

// RemovalCommand returns the command that exports a removed item, or finds one that has moved.
func RemovalCommand(r inventory.Removal) fault.Command {
	if r.IsMoved {
		return fault.Run("show", ItemOptions(browse.Item{OID: r.PresentOID}, false)...).With("--referrers")
	}
	return ExportCommand(r.Item, r.HadPath, r.HasParent, LastMoment(&r.By, r.LastTID))
}

// ChangeCommand returns the command that exports a deleted item of a period, or shows another item or its changes.
// hasMoment: the period ends at --at.
func ChangeCommand(l *period.Listing, it period.ChangedItem, hasMoment bool) fault.Command {
	if it.IsGone() {
		return ExportCommand(it.Item, it.HadPath, it.HasParent, LastMoment(it.LastChange, it.LastTID))
	}

	show := fault.Run("show", LastStateOptions(it)...)
	if it.BackAs != 0 {
		show = fault.Run("show", ItemOptions(browse.Item{OID: it.BackAs}, false)...)
	}
	if it.Kind == browse.Changed || it.Kind == browse.Unknown || it.Changed != nil {
		show = show.With("--history", "--diff", "--since", l.After.String())
	}
	if hasMoment {
		show = show.With("--at", l.LastTID.String())
	}
	return show
}

// FieldCommand returns the command that writes one version of a field. The item may have had another path then.
func FieldCommand(oid filestorage.OID, f statediff.Field, v itemhistory.Version) fault.Command {
	safe := func(r rune) rune {
		if r < 0x80 && (unicode.IsLetter(r) || unicode.IsDigit(r) || r == '.') {
			return r
		}
		return '_'
	}
	name := strings.Map(safe, fmt.Sprintf("%.100s", f.Name)) + "-" + v.TID.String() + strings.Map(safe, f.Extension)
	return fault.Run("dump", "--oid", fmt.Sprintf("%#x", uint64(oid)), "--field", f.Name, "--at", v.TID, "-o", name)
}
