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
