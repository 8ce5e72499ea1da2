package legacy

import (
	"context"
	"fmt"
	"hash/fnv"
	"regexp"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

const rolePromoted = "promoted"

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
	Node    string
	Host    string
	Data    string
	Lineage string
	Epoch   int
	Role    string
	// Entry is a history.Locator in Epoch; the increment may be of an earlier epoch.
	Entry history.Ref
	history.Boundary
	Applied   time.Time
	Condition string
	Message   string
	Updated   time.Time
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

// ReadAnswer returns what the standby with the Data.fs at a path of a host has reported last.
func ReadAnswer(ctx context.Context, src backend.Source, host, data string) (Status, error) {
	var a answer
	err := readNotice(ctx, src, answerName(host, data), &a)
	return a.status(), err
}
