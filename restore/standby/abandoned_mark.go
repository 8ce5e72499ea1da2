package standby

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// mark is the content of hints.UndrainedMark: the repositories in which a promotion may have left transactions.
type mark struct {
	Followed bool     `json:"followed,omitempty"` // the one that the node has followed
	Copies   []string `json:"copies,omitempty"`   // the others: see nameInMark
	// Epochs has the newest epoch of each of Copies when it was marked, if it could be read then.
	Epochs map[string]int `json:"epochs,omitempty"`
	// Reported is the last of those transactions that a person has been shown.
	Reported filestorage.TID `json:"reported_tid,omitzero"`
}

const maxMark = 1 << 20

// readMark returns the mark of a Data.fs, the zero value if there is none. One without usable content, such as the
// empty file of an earlier release, names the followed repository.
func readMark(data string) (m mark) {
	b, err := durable.ReadFile(hints.UndrainedMark(data), maxMark)
	if errors.Is(err, fs.ErrNotExist) {
		return m
	}
	if err != nil || json.Unmarshal(b, &m) != nil {
		return mark{Followed: true}
	}
	return m
}

// updateMark changes the mark durably, and removes it if it names no repository any more.
func updateMark(data string, change func(*mark)) error {
	m := readMark(data)
	change(&m)
	if m.isEmpty() {
		return durable.Remove(hints.UndrainedMark(data))
	}
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return durable.WriteRecord(hints.UndrainedMark(data), data, append(b, '\n'))
}

func (m mark) isEmpty() bool { return !m.Followed && len(m.Copies) == 0 }

// nameInMark returns the name of a repository without its options: the master may open it with another key.
func nameInMark(name string) string {
	if strings.Contains(name, "://") {
		name, _, _ = strings.Cut(name, "?")
	}
	return strings.TrimPrefix(name, "file://")
}

func (m mark) has(name string) bool { return slices.Contains(m.Copies, nameInMark(name)) }

// add marks a copy with its newest epoch, 0 if that is not known. A copy that is marked already keeps its epoch.
func (m *mark) add(name string, epoch int) {
	if m.has(name) {
		return
	}
	m.Copies = append(m.Copies, nameInMark(name))
	if epoch == 0 {
		return
	}
	if m.Epochs == nil {
		m.Epochs = map[string]int{}
	}
	m.Epochs[nameInMark(name)] = epoch
}

func (m *mark) remove(name string) {
	delete(m.Epochs, nameInMark(name))
	m.Copies = slices.DeleteFunc(m.Copies, func(listed string) bool { return listed == nameInMark(name) })
}

// acknowledge records that a person has given up some increments, so that their copies are no finding. A failure is
// only logged.
func acknowledge(data string, givenUp []node.Missing, log *slog.Logger) {
	if readMark(data).isEmpty() {
		return
	}
	err := updateMark(data, func(m *mark) {
		for _, missing := range givenUp {
			m.Reported = max(m.Reported, missing.LastTID)
		}
	})
	if err != nil {
		log.Info("cannot record which transactions the promotion has given up", "data", data, "err", err)
	}
}
