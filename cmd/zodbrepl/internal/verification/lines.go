package verification

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// The results of a CopyCheck.
const (
	checkGood       = "good"
	checkPartial    = "partial" // without a fault, as far as it was read
	checkHealed     = "healed"
	checkDamaged    = "damaged"
	checkSkipped    = "skipped" // there is nothing to compare now
	checkUnexamined = "unexamined"
)

// CopyCheck is the line about one copy in the verification of a site.
type CopyCheck struct {
	Copy   string `json:"copy"`
	Kind   string `json:"copy_kind"` // data, blobs, repository or target
	Result string `json:"check_result"`
	Note   string `json:"message,omitempty"`
}

// IsAmiss reports whether the copy is damaged, or could not be examined.
func (c CopyCheck) IsAmiss() bool { return c.Result == checkDamaged || c.Result == checkUnexamined }

// IsPartial reports whether a part of the copy was read, and had no fault.
func (c CopyCheck) IsPartial() bool { return c.Result == checkPartial }

// orFault returns the line for an error, if there is one.
func (c CopyCheck) orFault(err error) CopyCheck {
	if err == nil {
		return c
	}
	c.Result = checkUnexamined
	c.Note = fault.Line(err)
	if auditor.MayBeDamage(err) {
		c.Result = checkDamaged
	}
	return c
}

// firstUnexamined returns the error about the first copy that could not be examined, or nil.
func firstUnexamined(checks []CopyCheck) error {
	for _, c := range checks {
		if c.Result == checkUnexamined {
			return fault.New(nil, "the verification is incomplete: %s (%s) was not examined: %s", c.Copy, c.Kind,
				c.Note).
				Remedy("if its file system is not mounted, mount it\notherwise, for the next step: %s",
					fault.Run("check"))
		}
	}
	return nil
}

const nextRun = "the next run continues"

func (v *verifier) targetLine(c audit.Copy, res audit.Result) CopyCheck {
	line := CopyCheck{c.Place.String(), "target", checkGood, readNote(res)}
	switch {
	case v.Quick:
		line.Result = checkPartial
		line.Note = "names and sizes only"
	case !res.IsComplete:
		line.Result = checkPartial
		line.Note += "; " + nextRun
	case backend.RequireUnsealed(c.Place) != nil:
		line.Result = checkPartial
		line.Note += "; the bytes of deltas and blobs need recovery.key"
	}
	return line.withHealed(res.Healed).withFaults(res)
}

func readNote(res audit.Result) string {
	return fmt.Sprintf("%s, %s read", fault.Count(res.Files, "file"), units.Bytes(res.Bytes))
}

func (c CopyCheck) withFaults(res audit.Result) CopyCheck {
	if errors.Is(res.Failure, fault.Busy) {
		c.Result = checkSkipped
		c.Note = "another run is examining it"
	} else if errors.Is(res.Failure, audit.ErrUnused) {
		c.Result = checkSkipped
		c.Note = "it has no backup yet"
	} else if res.Failure != nil {
		c.Result = checkUnexamined
		c.Note = fault.Line(res.Failure)
	}
	return c.orFault(res.Damage)
}

func (c CopyCheck) withHealed(files int) CopyCheck {
	if files > 0 {
		c.Result = checkHealed
		c.Note = strings.TrimSuffix(fault.Count(files, "file")+" restored; "+c.Note, "; ")
	}
	return c
}

// linesOf returns the lines of Data.fs, the blob directory and the repository.
func (v *verifier) linesOf(p pass) (lines []CopyCheck) {
	switch data := v.DB.Configured.Data; {
	case p.data.uncompared.Copy != "":
		lines = append(lines, p.data.uncompared)
	case data != "" && v.Quick:
		lines = append(lines, CopyCheck{data, "data", checkSkipped, "--quick does not read it"})
	case data != "":
		lines = append(lines, v.line(data, "data", p.data.report != nil, p.data.isPartial).orFault(p.data.err))
	}

	if dir := cmp.Or(v.parts.Blobs, v.parts.unfilled); dir != "" && v.Blobs == "" {
		lines = append(lines, v.blobsLine(dir, p))
	}
	return append(lines, v.repositoryLine(p))
}

func (v *verifier) blobsLine(dir string, p pass) CopyCheck {
	blobs := p.blobs
	if p.data.hasNoData && errors.Is(blobs.Unread, fs.ErrNotExist) { // this host only keeps the repository
		blobs = verify.LiveBlobs{}
	}
	isCompared := blobs.IsCompared && v.parts.unfilled == ""
	isPartial := p.result.Partial && v.parts.followed == nil
	return v.line(dir, "blobs", isCompared, isPartial).orFault(cmp.Or(blobs.Damage, blobs.Unread))
}

func (v *verifier) repositoryLine(p pass) CopyCheck {
	if p.followed.Copy != "" {
		return p.followed
	}
	err := p.err
	if p.blobs.Damage != nil && p.blobs.IsOnlyFault {
		err = nil
	}

	name := v.DB.Repository.Name
	isEmpty := p.result.Repository != "" && len(p.result.Chains)+len(p.result.Problems) == 0
	if isEmpty && errors.Is(err, fault.Gap) {
		return CopyCheck{name, "repository", checkUnexamined, fault.Line(err)}
	}
	return v.line(name, "repository", true, p.result.Partial).withHealed(v.healed).orFault(err)
}

// line returns the line of a copy on this host that has no fault.
func (v *verifier) line(where, kind string, isCompared, isPartial bool) CopyCheck {
	switch {
	case !isCompared:
		return CopyCheck{where, kind, checkSkipped, "it cannot be compared with the newest backup now"}
	case v.Quick:
		return CopyCheck{where, kind, checkPartial, "--quick reads no blobs"}
	case isPartial:
		return CopyCheck{where, kind, checkPartial, nextRun}
	}
	return CopyCheck{where, kind, checkGood, ""}
}
