package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"regexp"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

// ConditionOlder is the condition of a standby that runs the first release and follows a migrated repository. It
// applies nothing more, and takes itself for current.
const ConditionOlder = "older-release"

const (
	messageOlder = "it runs an older release (" + Release + "), which applies no increment of this one: " +
		"upgrade zodbrepl on that host, and restart watch"
	rolePromoted = "promoted"
	statusDir    = "standby"
)

// answer is the status of a standby, in the file <host>.<hash of the path>.standby.
type answer struct {
	Host      string    `json:"host"`
	Data      string    `json:"data"`
	Lineage   string    `json:"lineage"`
	Epoch     int       `json:"epoch"`
	Role      string    `json:"role"`
	Promotion promotion `json:"promotion,omitzero"` // the last that led there
	place
	Applied   time.Time `json:"applied"`
	Condition string    `json:"condition"`
	Message   string    `json:"message,omitempty"`
	Updated   time.Time `json:"updated"`
}

var notInName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[^-.0-9a-zA-Z]`) })

func answerName(host, data string) string {
	h := fnv.New32a()
	h.Write([]byte(data))
	return fmt.Sprintf("%s.%08x%s", notInName().ReplaceAllString(host, "_"), h.Sum32(), answerExt)
}

// node returns the id that the state of the answer's node gets.
func (a answer) node() string {
	if a.Role == rolePromoted && a.Promotion.ID != "" {
		return a.Promotion.ID
	}
	return idOf(answerName(a.Host, a.Data))
}

// Status has the fields of repository.StandbyStatus that an answer has.
type Status struct {
	Node    string `json:"node"`
	Host    string `json:"host"`
	Data    string `json:"data"`
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	Role    string `json:"role"`
	// Entry is a history.Locator in Epoch; the increment may be of an earlier epoch.
	Entry history.Ref `json:"entry,omitzero"`
	history.Boundary
	Applied   time.Time `json:"applied_at,omitzero"`
	Condition string    `json:"condition_name"`
	Message   string    `json:"message,omitempty"`
	Updated   time.Time `json:"updated_at,omitzero"`
}

func (a answer) status(isMigrated bool) Status {
	s := Status{Node: a.node(), Host: a.Host, Data: a.Data, Lineage: a.Lineage, Epoch: a.Epoch, Role: a.Role,
		Applied: a.Applied, Condition: a.Condition, Message: a.Message, Updated: a.Updated}
	if a.Position > 0 {
		s.Entry = history.Locator(a.Epoch, a.Stamp.time(), a.Position, a.LastTID)
		s.Position, s.LastTID = a.Position, a.LastTID
	}
	if isMigrated {
		s.Condition, s.Message = ConditionOlder, messageOlder
	}
	if isMigrated && a.Role == rolePromoted {
		s.Message = fmt.Sprintf("an older release (%s) has promoted it to epoch %d: stop the ZEO server of every "+
			"earlier master, and upgrade zodbrepl on that host", Release, a.Epoch)
	}
	return s
}

// Statuses returns the answers that List has seen in a repository that is not migrated.
func Statuses(src backend.Source) (all []Status) {
	if v := viewOf(src); v != nil && !v.isMarked {
		for _, a := range v.answers {
			all = append(all, a.status(false))
		}
	}
	return all
}

// referToAnswers gives each standby that has only an answer a status with ConditionOlder. So nobody has to list the
// repository to find it. Its watch replaces that status after its upgrade.
func (v *view) referToAnswers(ctx context.Context, p backend.Place) error {
	for _, a := range v.answers {
		if a.Role == rolePromoted { // it follows nobody
			continue
		}
		a.place = place{} // a status has no position without an end hash
		doc, err := json.MarshalIndent(a.status(true), "", "  ")
		if err == nil {
			err = p.Create(ctx, statusDir+"/"+a.node(), append(doc, '\n'))
		}
		if err != nil && !errors.Is(err, backend.ErrExists) {
			return err
		}
	}
	return nil
}

// ReadAnswer returns what a standby with ConditionOlder has reported last.
func ReadAnswer(ctx context.Context, src backend.Source, host, data string) (Status, error) {
	var a answer
	err := readNotice(ctx, src, answerName(host, data), &a)
	return a.status(true), err
}

// WriteAnswer repeats the status of a standby in the answer that it had before its upgrade, as long as its master may
// be of the first release. It accepts no handover there.
func WriteAnswer(ctx context.Context, p backend.Place, s Status) error {
	v := viewOf(p)
	if v == nil || v.isOvertaken {
		return nil
	}
	for _, a := range v.answers {
		if a.node() != s.Node || a.Role == rolePromoted || s.Role == rolePromoted {
			continue
		}
		if a.Epoch != s.Epoch {
			a.Promotion = promotion{}
		}
		if e, err := history.Decode(s.Entry.Name, v.entries[s.Entry.Name].doc); err == nil && e.Data != nil {
			a.Stamp = stamp(e.Data.File[:len(stampLayout)])
		}
		a.Lineage, a.Epoch, a.Position, a.LastTID = s.Lineage, s.Epoch, s.Position, s.LastTID
		a.Applied, a.Condition, a.Message, a.Updated = s.Applied, s.Condition, s.Message, s.Updated
		return writeNotice(ctx, p, answerName(a.Host, a.Data), a)
	}
	return nil
}
