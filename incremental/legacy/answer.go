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
	"zodbrepl/incremental/internal/layout"
)

const rolePromoted = "promoted"

// ConditionOlder marks a status that stands for an answer.
const ConditionOlder = "older-release"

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

func (a answer) status() Status {
	s := Status{Node: a.node(), Host: a.Host, Data: a.Data, Lineage: a.Lineage, Epoch: a.Epoch, Role: a.Role,
		Applied: a.Applied, Condition: a.Condition, Message: a.Message, Updated: a.Updated}
	if a.Position > 0 {
		s.Entry = history.Locator(a.Epoch, a.Stamp.time(), a.Position, a.LastTID)
		s.Position, s.LastTID = a.Position, a.LastTID
	}
	return s
}

// Statuses returns the answers that List has seen in a repository that is not migrated.
func Statuses(src backend.Source) (all []Status) {
	if v := viewOf(src); v != nil && !v.isMarked {
		for _, a := range v.answers {
			all = append(all, a.status())
		}
	}
	return all
}

// migrateAnswers gives each standby that has only an answer a status that refers to it. Nobody lists a migrated
// repository for answers, so a prune would not wait for that standby. Its upgraded watch replaces the status.
func (v *view) migrateAnswers(ctx context.Context, p backend.Place) error {
	for _, a := range v.answers {
		if a.Role == rolePromoted { // it follows nobody
			continue
		}
		a.place = place{} // a status has no position without an end hash
		a.Condition = ConditionOlder
		a.Message = "it last reported with release " + Release + ": upgrade zodbrepl on that host, and start watch"
		doc, err := json.MarshalIndent(a.status(), "", "  ")
		if err == nil {
			err = p.Create(ctx, layout.StandbyDir+"/"+a.node(), append(doc, '\n'))
		}
		if err != nil && !errors.Is(err, backend.ErrExists) {
			return err
		}
	}
	return nil
}

// ReadAnswer returns what the standby with the Data.fs at a path of a host has reported last.
func ReadAnswer(ctx context.Context, src backend.Source, host, data string) (Status, error) {
	var a answer
	err := readNotice(ctx, src, answerName(host, data), &a)
	return a.status(), err
}
