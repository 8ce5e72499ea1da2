package repository

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// Drill is the evidence of a recovery on trial: the file drills/<stamp>.json of the repository that was recovered. It
// is never replaced, and nothing depends on it. The names are in the order of the drills, whatever the clocks were.
type Drill struct {
	Repository string          `json:"repository"` // as the host that made the drill names it
	Host       string          `json:"host"`
	Started    time.Time       `json:"started_at"`
	Seconds    float64         `json:"run_seconds"`
	Moments    []DrilledMoment `json:"drilled_moments"` // without a fault
	Problem    string          `json:"problem,omitempty"`
	Next       string          `json:"remedy,omitempty"`
	OK         bool            `json:"ok"`
	// HasFinding: the Problem is damage in the files of the repository, and was recorded there as a finding. So it
	// ends with that finding.
	HasFinding bool `json:"has_finding,omitempty"`
	// Dangling is passed on from drill to drill; nil: none has examined the objects yet.
	Dangling *KnownDangling `json:"known_dangling,omitempty"`
}

// KnownDangling are the missing objects of which the references were reported, and are no fault of a drill any more.
type KnownDangling struct {
	Count int64             `json:"missing_object_count"`
	OIDs  []filestorage.OID `json:"oids"` // the lowest ones, sorted
}

// DrilledMoment is a moment that was recovered and checked.
type DrilledMoment struct {
	Chain Stamp `json:"chain"`
	// Boundary is that of the recovered Data.fs. Its Entry recorded the same one; it is zero if no entry ends there.
	Boundary
	LastTime     time.Time `json:"last_time,omitzero"`
	Transactions int64     `json:"transaction_count"`
	Objects      int64     `json:"object_count"`
	Blobs        int64     `json:"blob_count"`
	BlobBytes    int64     `json:"blob_bytes"`
	LackingBlobs int64     `json:"lacking_blob_count,omitempty"`
	Standbys     int64     `json:"agreeing_standby_count"` // whose status has a boundary of this Data.fs
	Seconds      float64   `json:"recovery_seconds"`
	OpenedBy     string    `json:"opened_by,omitempty"` // the ZODB and the Python that have read it, too

	// UnwrittenBlobs counts those of Blobs that were verified and not written, because they did not fit. If there are
	// any, Seconds is not the time of a real recovery.
	UnwrittenBlobs int64 `json:"unwritten_blob_count,omitempty"`

	// What the examination of the objects has found. Only those of the newest moment fail a drill.
	Examined       int64 `json:"examined_object_count,omitempty"`
	Unexamined     int64 `json:"unexamined_object_count,omitempty"`
	Unreadable     int64 `json:"unreadable_object_count,omitempty"`
	Missing        int64 `json:"missing_object_count,omitempty"`
	MissingClasses int64 `json:"missing_class_count,omitempty"` // that the Python could not import
}

const (
	drillExt   = ".json"
	readDrills = 100 // that ReadDrills reads at most
)

// WriteDrill adds the evidence of a drill to the repository in p.
func WriteDrill(ctx context.Context, p backend.Place, d Drill) error {
	if d.Problem != "" && backend.AbilitiesOf(p).Has(backend.IsEncrypted) { // it may quote data to writer.key
		d.Problem = "an encrypted target does not store the cause; see the output of the drill"
	}
	d.Problem = d.Problem[:min(len(d.Problem), backend.MaxCreate/8)] // an escape takes 6 bytes
	b, err := json.MarshalIndent(d, "", "  ")
	if err != nil {
		return err
	}
	earlier, err := listDrills(ctx, p)
	if err != nil {
		return err
	}
	stamp := Stamp("")
	if len(earlier) > 0 {
		stamp = earlier[len(earlier)-1]
	}
	for stamp = stamp.Next(d.Started); ; stamp = stamp.Next(d.Started) {
		err := p.Create(ctx, stamp.drill(), append(b, '\n'))
		if !errors.Is(err, backend.ErrExists) { // of a drill that has ended meanwhile
			return err
		}
	}
}

func (s Stamp) drill() string { return layout.DrillsDir + "/" + string(s) + drillExt }

// listDrills returns the stamps of the drills of a repository, the newest last.
func listDrills(ctx context.Context, src backend.Source) (stamps []Stamp, err error) {
	entries, err := dirlimit.ListIfAny(ctx, src, layout.DrillsDir)
	for _, e := range entries {
		name, isDrill := strings.CutSuffix(e.Name(), drillExt)
		if stamp, err := ParseStamp(name); err == nil && isDrill {
			stamps = append(stamps, stamp)
		}
	}
	return stamps, err
}

// ReadDrills returns the newest drill of the repository in src, nil if there is none, and when the newest drill
// without a fault began, unless a clock was ahead then. A file that cannot be read as a drill is no evidence; if it is
// the newest, it is an error, because it may be that of a failure.
func ReadDrills(ctx context.Context, src backend.Source) (last *Drill, proven time.Time, err error) {
	now := clock.Now(ctx)
	stamps, err := listDrills(ctx, src)
	if err != nil {
		return nil, proven, err
	}
	var unread error
	for _, stamp := range slices.Backward(stamps[max(0, len(stamps)-readDrills):]) {
		var d Drill
		b, err := backend.ReadSmall(ctx, src, stamp.drill(), backend.MaxCreate)
		if err == nil && (json.Unmarshal(b, &d) != nil || d.OK && len(d.Moments) == 0) {
			err = errors.New("it is not the result of a drill")
		}
		if err != nil {
			if stamp == stamps[len(stamps)-1] && !errors.Is(err, fs.ErrNotExist) {
				unread = fault.New(nil, "%s", fault.Path(src, stamp.drill())).Because(err).
					Remedy("run another drill: %s", fault.Run("drill", "-r", src))
			}
			continue
		}
		if last == nil {
			last = &d
		}
		if d.OK && !IsAhead(d.Started, now) {
			return last, d.Started, unread
		}
	}
	return last, proven, unread
}
