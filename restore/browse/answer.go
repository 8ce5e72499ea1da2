package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// MaxExpanded is the size to which a compressed record may expand, in bytes.
const MaxExpanded = 1 << 30

// maxExpanded is a variable for tests.
var maxExpanded int64 = MaxExpanded

// Request names an object and its moment. Without IsExact, that is the newest one that has the object.
type Request struct {
	timeline.Source
	Path string
	OID  *filestorage.OID // in place of Path
	// Since leaves out the transactions up to this one, of a question about a period.
	Since filestorage.TID
	// User selects the changes of one account in a period, by its user id or its login; "": those of all.
	User string
	// IsBlobsGuessed reports that nobody has said that the blob directory is that of the Data.fs.
	IsBlobsGuessed bool
	// HasToolsLast makes List pass on the tools of a site after its content.
	HasToolsLast bool
	// Count gets the progress of a walk, in objects. May be nil.
	Count func(done, total int64)
	// Allow gets for each file the bytes by which its objects may raise the memory of the process. May be nil.
	Allow func(bytes int64)
}

// bytesOfObject is how much the memory of a question may grow for each object of a file.
const bytesOfObject = 40

// Origin is a Data.fs, or a chain of a repository.
type Origin struct {
	Data       string           `json:"data,omitempty"`
	Repository string           `json:"repository,omitempty"`
	Chain      repository.Stamp `json:"chain,omitempty"`
}

// Answer is what all results have.
type Answer struct {
	Origin
	Path     string          `json:"path,omitempty"`
	OID      filestorage.OID `json:"oid"`
	LastTID  filestorage.TID `json:"last_tid"`
	LastTime time.Time       `json:"last_time"`
	// Removal is the next transaction, if that has taken the object from its path. It is empty if it is not known.
	Removal   *Change  `json:"removed_by,omitempty"`
	IsPartial bool     `json:"is_partial"`
	Problems  []string `json:"problems"` // the first ones
	Warnings  []string `json:"warnings"`
	Logins    Logins   `json:"logins,omitempty"`

	worst        error
	interruption error // nil: the search has come to its end
	logins       loginSearch
	// needsAllLogins makes the answer look up the logins of all users, and not only of those whose id is a UUID.
	needsAllLogins bool
}

// Change is a transaction.
type Change struct {
	TID         filestorage.TID `json:"tid,omitzero"`
	Time        time.Time       `json:"time,omitzero"`
	User        string          `json:"user,omitempty"`
	Description string          `json:"description,omitempty"`
}

// MaxListed is how many entries an answer has in a list of problems, warnings or names.
const MaxListed = 100

// AddProblem notes that something is left out. err may be nil.
func (a *Answer) AddProblem(where string, err error) {
	if err == nil {
		return
	}
	if errors.Is(err, context.Canceled) { // each further read fails so, and the place means nothing
		where, err = "", context.Canceled
	}
	err = fault.New(nil, "%s", where).Because(err)
	if a.IsPartial = true; a.worst == nil || errors.Is(err, fault.Corrupt) && !errors.Is(a.worst, fault.Corrupt) {
		a.worst = err
	}
	if len(a.Problems) < MaxListed && !slices.Contains(a.Problems, err.Error()) {
		a.Problems = append(a.Problems, err.Error())
	}
}

// interrupt notes that a signal has ended a search that had all transactions after reached; 0: not one file.
func (a *Answer) interrupt(reached filestorage.TID) {
	text := "the search was interrupted, so the result is incomplete"
	if reached != 0 {
		text = "the search was interrupted, so the result is incomplete up to " + TIDText(reached)
	}

	a.IsPartial = true
	a.interruption = fault.New(context.Canceled, "%s", text).Keeping("%s", text)
	a.Problems = slices.DeleteFunc(a.Problems, func(p string) bool { return p == context.Canceled.Error() })
	a.Problems = append(a.Problems, text)
}

// Warn adds a note that does not make the answer partial.
func (a *Answer) Warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(a.Warnings) < MaxListed && !slices.Contains(a.Warnings, text) {
		a.Warnings = append(a.Warnings, text)
	}
}

// Worst returns the first problem that is damage, or else the first problem. It returns nil if there is none.
func (a *Answer) Worst() error { return a.worst }

// Err returns nil for a whole answer. It matches context.Canceled if the search was interrupted. Otherwise it is of
// kind Corrupt if any problem is.
func (a *Answer) Err() error {
	if a.interruption != nil {
		return a.interruption
	}
	if a.worst == nil {
		return nil
	}
	return fault.New(nil, "the result is incomplete").Because(a.worst)
}

// Name returns the path, or else the oid.
func (a *Answer) Name() string { return cmp.Or(a.Path, fmt.Sprintf("oid %#x", uint64(a.OID))) }

// MaxMeta bounds the user and the description of a Change, in characters.
const MaxMeta = 300

// MetaText returns the user or the description of a transaction as a Change has it.
func MetaText(b []byte) string {
	return fmt.Sprintf("%.*s", MaxMeta, strings.TrimSpace(graph.Text(string(b))))
}

// ChangeOf describes a transaction, and looks up the login of its user.
func (a *Answer) ChangeOf(t filestorage.Transaction) Change {
	user, description, _, err := t.Meta()
	a.AddProblem("", err)
	a.AddLogin(MetaText(user), &t)
	return Change{t.TID, t.TID.Time(), MetaText(user), MetaText(description)}
}

// TIDText names a transaction and its local time in a message.
func TIDText(tid filestorage.TID) string {
	return fmt.Sprintf("transaction %s (%s)", tid, tid.Time().Local().Format(time.DateTime+" MST"))
}
