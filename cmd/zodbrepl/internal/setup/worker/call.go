package worker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/transport/encrypted"
)

// Word is the only argument of a child that is to call Serve.
const Word = "init-worker"

// request has one task.
type request struct {
	Survey *SurveyTask `json:",omitempty"`
	Newest *newestTask `json:",omitempty"`
	Trial  *TrialTask  `json:",omitempty"`
	Caches *CachesTask `json:",omitempty"`
	Alerts *AlertsTask `json:",omitempty"`
}

// Event is the progress of a task: a sentence, or a number of bytes.
type Event struct {
	Note        string
	Done, Total int64
}

// message is a line that a child writes. The last one has no Event.
type message struct {
	Event   *Event          `json:",omitempty"`
	Result  json.RawMessage `json:",omitempty"`
	Failure *failure        `json:",omitempty"`
}

// failure is an error on its way from the child.
type failure struct {
	Text, Next string
	Kind       int // 1 + the index in kinds; 0: none of them
}

// ErrKey is the kind of the error about a target that has backups with another key, or without the one that was given.
var ErrKey = errors.New("the key does not fit the target")

// kinds are those that survive the way from the child.
var kinds = []error{ErrKey, fault.Usage, fault.Busy, fault.Corrupt, fault.Absent, fault.Unreachable, fs.ErrNotExist}

func failureOf(err error) *failure {
	kind := slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	return &failure{Text: fault.Line(err), Next: fault.Next(err), Kind: 1 + kind}
}

func (f *failure) err() error {
	var kind error
	if f.Kind >= 1 && f.Kind <= len(kinds) {
		kind = kinds[f.Kind-1]
	}
	return fault.New(kind, "%s", f.Text).Remedy("%s", fault.Text(f.Next))
}

// call runs a task in a child. tell may be nil.
func call[R any](ctx context.Context, a Account, key []byte, r request, tell func(Event)) (result R, err error) {
	input, err := json.Marshal(r)
	if err != nil {
		return result, err
	}
	cmd, closeKey, err := a.command(ctx, key, Word)
	if err != nil {
		return result, err
	}
	defer closeKey()

	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return result, fault.New(nil, "cannot run zodbrepl as the user %s", a.Name()).Because(err).
			Remedy("install the program where that user may run it")
	}

	last, unread := lastMessage(stdout, tell)
	_, _ = io.Copy(io.Discard, stdout)
	ended := cmd.Wait()
	switch {
	case ctx.Err() != nil:
		return result, ctx.Err()
	case unread != nil:
		reason, _, _ := strings.Cut(stderr.String(), "\n")
		return result, fault.New(nil, "zodbrepl has failed as the user %s: %s", a.Name(),
			cmp.Or(reason, cmp.Or(ended, unread).Error()))
	case last.Failure != nil:
		return result, last.Failure.err()
	}
	err = json.Unmarshal(last.Result, &result)
	return result, err
}

func lastMessage(from io.Reader, tell func(Event)) (message, error) {
	for lines := json.NewDecoder(from); ; {
		var m message
		if err := lines.Decode(&m); err != nil || m.Event == nil {
			return m, err
		}
		if tell != nil {
			tell(*m.Event)
		}
	}
}

// eventPause is the least time between two events about bytes.
const eventPause = 200 * time.Millisecond

// Serve is the child: it reads a request, and writes the progress and the outcome.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var r request
	if err := json.NewDecoder(in).Decode(&r); err != nil {
		return err
	}
	encrypted.Receive(KeyPath)

	var mu sync.Mutex
	var told time.Time
	lines := json.NewEncoder(out)
	result, err := r.do(ctx, func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		if e.Note != "" || time.Since(told) > eventPause {
			told = time.Now()
			_ = lines.Encode(message{Event: &e}) // the last line reports a parent that is gone
		}
	})
	if err != nil {
		return lines.Encode(message{Failure: failureOf(err)})
	}

	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return lines.Encode(message{Result: text})
}

func (r request) do(ctx context.Context, tell func(Event)) (any, error) {
	switch {
	case r.Survey != nil:
		return r.Survey.do(ctx)
	case r.Newest != nil:
		return r.Newest.do(ctx)
	case r.Trial != nil:
		return r.Trial.do(ctx, tell)
	case r.Caches != nil:
		return nil, r.Caches.do(ctx)
	case r.Alerts != nil:
		return nil, r.Alerts.do(ctx)
	}
	return nil, errors.New("the request has no task")
}
