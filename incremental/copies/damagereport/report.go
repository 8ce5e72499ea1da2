package damagereport

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// A report is a file in a repository that stands for damage which is recorded elsewhere. It has one writer, which
// replaces it atomically. It quotes no data, because the repository may be encrypted.
type report struct {
	Format int `json:"format"`
	// Kind and Found are all that a report of release 1.0 has. "": no damage.
	Kind    finding.Kind `json:"finding_kind"`
	Subject string       `json:"subject"`
	Found   time.Time    `json:"found_at,omitzero"`
	Epoch   int          `json:"epoch,omitempty"` // of the shipment that wrote it
	// Parts say which chains the damage needs. A report without them counts as one part of its Kind.
	Parts []part `json:"parts,omitempty"`
	// Renewed is the last day on which a job has used the copy that the report is about; zero: it does not lapse.
	Renewed time.Time `json:"renewed_at,omitzero"`
}

// part stands for one finding.
type part struct {
	Kind  finding.Kind `json:"finding_kind"`
	Found time.Time    `json:"found_at,omitzero"`
	Files []string     `json:"files,omitempty"`
}

// inUseFor is how long a copy is in use after a job has shipped to it, or has tried to. It allows for a monthly job.
const inUseFor = 32 * day

const day = 24 * time.Hour

func today(ctx context.Context) time.Time {
	now := clock.Now(ctx)
	return now.UTC().Truncate(day)
}

const (
	reportFormat = 1
	reportExt    = ".damage"
	findingsDir  = "findings"
	standbyDir   = "standby" // a standby's account may be unable to write elsewhere

	// seeData is the kind of a report whose subject is a Data.fs on this host. The findings beside it decide.
	seeData finding.Kind = "see-data"
)

// summarize returns the report that stands for the damage of the database among some findings.
func summarize(subject string, found []finding.Finding) report {
	r := report{Kind: Summary(found), Subject: subject}
	for _, f := range found {
		if kind := Summary([]finding.Finding{f}); kind != "" {
			r.Parts = append(r.Parts, part{Kind: kind, Found: f.Found})
		}
	}
	if r.Kind == finding.DanglingReferences {
		r.Found = LastFound(found)
	}
	return r
}

// maxListed bounds the bytes of the names in a report, which must fit into backend.MaxCreate.
const maxListed = 32 << 10

// addCopies adds the damage of copies among some findings, under one kind.
func (r *report) addCopies(kind finding.Kind, found []finding.Finding) {
	listed := 0
	for _, f := range found {
		if !IsOfCopy(f) {
			continue
		}
		p := part{kind, f.Found, f.Files()}
		if listed += len(strings.Join(p.Files, "")); listed > maxListed {
			p.Files = nil
		}
		r.Parts = append(r.Parts, p)
		if r.Kind != finding.DamagedObjects {
			r.Kind = kind
		}
	}
}

func (r report) encode() []byte {
	r.Format = reportFormat
	b, _ := json.Marshal(r) // it has only plain values
	return append(b, '\n')
}

func (r report) equals(other report) bool { return bytes.Equal(r.encode(), other.encode()) }

// store makes r the content of the file name. Without damage, no file is needed.
func (r report) store(ctx context.Context, p backend.Place, name string) error {
	old, err := readReport(ctx, p, name)
	isCleared := errors.Is(err, fs.ErrNotExist) || err == nil && old.Kind == ""
	switch {
	case err == nil && old.equals(r), r.Kind == "" && isCleared:
		return nil
	case r.Kind == "":
		if err := p.Remove(ctx, name); !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return backend.WriteFile(ctx, p, name, r.encode())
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

// readReports returns the reports of damage in a repository as findings. It continues after an error. tidy is the same
// repository, or nil: see Site.Tidy.
func readReports(ctx context.Context, src backend.Source, tidy backend.Place) (found []finding.Finding, unread error) {
	for _, dir := range []string{findingsDir, standbyDir} {
		entries, err := src.List(ctx, dir)
		if !errors.Is(err, fs.ErrNotExist) {
			unread = errors.Join(unread, err)
		}
		for _, e := range entries {
			id, isReport := strings.CutSuffix(e.Name(), reportExt)
			if !isReport {
				continue
			}
			name := path.Join(dir, e.Name())
			switch r, err := readReport(ctx, src, name); {
			case err == nil && r.Kind == "":
			case dir == standbyDir && hasLeft(ctx, src, id):
			case err != nil:
				unread = errors.Join(unread, err)
			case r.hasLapsed(ctx):
				r.forget(ctx, tidy, name)
			default:
				found = append(found, r.dated(ctx, tidy, name).findings()...)
			}
		}
	}
	return found, unread
}

func (r report) hasLapsed(ctx context.Context) bool {
	return !r.Renewed.IsZero() && today(ctx).Sub(r.Renewed) > inUseFor
}

// forget removes a report that has lapsed. No hash covers its date, so a second read must confirm that.
func (r report) forget(ctx context.Context, tidy backend.Place, name string) {
	if tidy == nil {
		return
	}
	if again, err := readReport(ctx, tidy, name); err == nil && again.equals(r) {
		_ = tidy.Remove(ctx, name)
	}
}

// dated returns a report of release 1.0 as if its damage was found now, and stores it so. That limits it to the chains
// that exist, and lets it lapse, unless its writer replaces it. If it cannot be stored, it holds all chains.
func (r report) dated(ctx context.Context, tidy backend.Place, name string) report {
	if tidy == nil || r.Parts != nil || r.Kind == seeData {
		return r
	}
	if again, err := readReport(ctx, tidy, name); err != nil || !again.equals(r) {
		return r
	}
	now := clock.Now(ctx)
	dated := r
	dated.Parts = []part{{Kind: r.Kind, Found: now.UTC().Truncate(time.Second)}}
	if r.Kind == finding.DanglingReferences {
		dated.Parts[0].Found = cmp.Or(r.Found, dated.Parts[0].Found)
	}
	if path.Dir(name) != standbyDir { // the status of a standby shows whether it is in use
		dated.Renewed = today(ctx)
	}
	if backend.WriteFile(ctx, tidy, name, dated.encode()) != nil {
		return r
	}
	return dated
}

// hasLeft reports whether a node is known to follow a copy no longer. A promoted one has its findings read as a
// master, and one that follows another copy reports them there.
func hasLeft(ctx context.Context, src backend.Source, node string) bool {
	status, err := repository.ReadStandbyStatus(ctx, src, node)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	if !status.IsStandby() {
		return true
	}

	log := repository.ReadLog(src)
	head := log.Sight(ctx, history.Line{}, history.Hint{}).Line().At
	local, _ := src.(backend.Dir)
	facts := roster.Facts{Promotions: roster.Promotions(ctx, log, head, []repository.StandbyStatus{status}),
		Reports: roster.Recall(ctx, local)}
	return facts.HasEnded(status)
}

func (r report) findings() (found []finding.Finding) {
	parts := r.Parts
	if parts == nil {
		parts = []part{{Kind: r.Kind}}
	}
	if r.Parts == nil && r.Kind == finding.DanglingReferences {
		parts[0].Found = r.Found
	}
	for _, p := range parts {
		problem := fault.New(nil, "%s has a record of damage, or one that cannot be read", r.Subject)
		f := finding.New(cmp.Or(p.Kind, r.Kind), finding.Broad, r.Subject, problem).WithFiles(p.Files)
		f.Found = p.Found
		f.Epoch = r.Epoch
		found = append(found, f)
	}
	return found
}
