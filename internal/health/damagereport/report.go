package damagereport

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A report is a file in a repository that stands for damage which is recorded elsewhere. It has one writer, which
// replaces it atomically. It quotes no data, because the repository may be encrypted.
type report struct {
	Format  int          `json:"format"`
	Kind    finding.Kind `json:"finding_kind"` // "": no damage
	Subject string       `json:"subject"`
	Found   time.Time    `json:"found_at,omitzero"`
	Epoch   int          `json:"epoch,omitempty"` // of the shipment that wrote it
}

const (
	reportFormat = 1
	reportExt    = ".damage"
	findingsDir  = "findings"
	standbyDir   = "standby" // a standby's account may be unable to write elsewhere

	// seeData is the kind of a report whose subject is a Data.fs on this host. The findings beside it decide.
	seeData finding.Kind = "see-data"
)

// summarize returns the report that stands for some findings.
func summarize(subject string, found []finding.Finding) report {
	r := report{Kind: Summary(found), Subject: subject}
	for _, f := range found {
		if f.Kind == finding.DanglingReferences && r.Kind == f.Kind && f.Found.After(r.Found) {
			r.Found = f.Found
		}
	}
	return r
}

// store makes r the content of the file name. Without damage, no file is needed.
func (r report) store(ctx context.Context, p backend.Place, name string) error {
	r.Format = reportFormat
	old, err := readReport(ctx, p, name)
	switch {
	case err == nil && old == r, r.Kind == "" && errors.Is(err, fs.ErrNotExist):
		return nil
	case r.Kind == "":
		if err := p.Remove(ctx, name); !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, p, name, append(b, '\n'))
}

func readReport(ctx context.Context, src backend.Source, name string) (r report, err error) {
	b, err := backend.ReadSmall(ctx, src, name, backend.MaxCreate)
	if err == nil {
		r.Kind = finding.DamagedObjects // a missing member does not mean "no damage"
		err = json.Unmarshal(b, &r)
	}
	switch {
	case r.Format > reportFormat:
		return r, fault.Later(nil, fault.Path(src, name)+": a damage report", r.Format, reportFormat)
	case err != nil || r.Format != reportFormat:
		return r, fault.New(nil, "cannot read the damage report %s", fault.Path(src, name)).Because(err)
	}
	return r, nil
}

// readReports returns the reports of damage in a repository as findings. It continues after an error.
func readReports(ctx context.Context, src backend.Source) (found []finding.Finding, unread error) {
	for _, dir := range []string{findingsDir, standbyDir} {
		entries, err := src.List(ctx, dir)
		if !errors.Is(err, fs.ErrNotExist) {
			unread = errors.Join(unread, err)
		}
		for _, e := range entries {
			id, isReport := strings.CutSuffix(e.Name(), reportExt)
			if !isReport || dir == standbyDir && hasLeft(ctx, src, id) {
				continue
			}
			name := path.Join(dir, e.Name())
			if r, err := readReport(ctx, src, name); err != nil {
				unread = errors.Join(unread, err)
			} else if r.Kind != "" {
				found = append(found, r.finding(fault.Path(src, name)))
			}
		}
	}
	return found, unread
}

// hasLeft reports whether a node is known to be a standby no longer. A promoted one has its findings read as a master.
func hasLeft(ctx context.Context, src backend.Source, node string) bool {
	status, err := repository.ReadStandbyStatus(ctx, src, node)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !status.IsStandby()
}

func (r report) finding(file string) finding.Finding {
	problem := "has a record of damage, or one that cannot be read: see zodbrepl status there"
	if r.Kind == damagedTarget || r.Kind == DamagedElsewhere {
		problem = "was damaged, incomplete or unreadable at the last look: on the master, see zodbrepl status, and " +
			"then run verify and ship"
	}
	f := finding.New(r.Kind, finding.Broad, r.Subject,
		fault.New(nil, "%s %s; if that copy is no longer in use, remove %s", r.Subject, problem, file))
	f.Found, f.Epoch = r.Found, r.Epoch
	return f
}
