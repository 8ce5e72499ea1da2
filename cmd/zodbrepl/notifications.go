package main

import (
	"cmp"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// notifying are the commands that notify people or programs of their troubles and of a new role. pinging are those
// that run again and again, so that a missing run is a trouble.
var (
	notifying = []string{"backup", "ship", "watch", "promote", "handover", "rejoin", "verify", "drill", "prune"}
	pinging   = []string{"backup", "ship", "watch", "verify", "drill", "prune"}
)

const (
	byWebhook = "webhook" // ways of reports, and the options with the URL and the command
	byCommand = "notify"
	// pingStart is when the start of a run that has not ended is signalled. One that finds another run at work ends
	// before, and signals nothing.
	pingStart = time.Second
)

func notificationSettings() []setting {
	all := strings.Join(notifying, " ")
	settings := []setting{{byWebhook, all, isWebAddress}, {byCommand, all, nil}}
	for _, command := range pinging {
		settings = append(settings, setting{"ping-" + command, command + ":ping", isWebAddress})
	}
	return settings
}

func notificationFlags(command string) (flags []cli.Flag) {
	url := func(name, usage string) cli.Flag {
		return &cli.StringFlag{Name: name, Usage: usage,
			Action: func(_ *cli.Context, text string) error {
				if err := isWebAddress(text); err != nil {
					return fault.New(fault.Usage, "%s: --%s", command, name).Because(err)
				}
				return nil
			}}
	}
	if slices.Contains(notifying, command) {
		flags = append(flags,
			url(byWebhook, "send JSON to `URL` once for each trouble, once when it is over, and for a new role"),
			&cli.StringFlag{Name: byCommand, Usage: "run the shell `COMMAND` on the same occasions, to send a mail"})
	}
	if slices.Contains(pinging, command) {
		flags = append(flags,
			url("ping", "signal each run to the dead man's switch at `URL`, in the convention of healthchecks.io"))
	}
	return flags
}

// notification is the JSON document that a webhook and a command of the operator get.
type notification struct {
	Event      string    `json:"event"`
	Summary    string    `json:"summary"`
	Text       string    `json:"text"` // a chat server shows it
	Operation  string    `json:"operation"`
	Host       string    `json:"host"`
	Storage    string    `json:"storage,omitempty"`
	Data       string    `json:"data,omitempty"`
	Repository string    `json:"repository,omitempty"`
	ExitCode   int       `json:"exit_code"`
	Problem    string    `json:"problem,omitempty"`
	Next       string    `json:"remedy,omitempty"`
	Warnings   []string  `json:"warnings,omitempty"`
	At         time.Time `json:"notified_at"`
}

// news is the outcome of a run, or the present state of a watch.
type news struct {
	operation string
	err       error // nil: all is well
	warnings  []string
	role      string // the new one as a sentence, "" if it is the same
}

// notifies reports whether a command notifies anybody.
func notifies(c *cli.Context) bool {
	isSet := func(option string) bool { return c.String(option) != "" }
	return !isSilent(c) && slices.ContainsFunc([]string{"ping", byWebhook, byCommand}, isSet)
}

// announce notifies of the beginning of a command, and returns the function that notifies of its end. After a signal
// that one does nothing: whoever has sent it knows, and the next run may begin at once.
func announce(c *cli.Context) (end func(error)) {
	if !notifies(c) {
		return func(error) {}
	}
	s, earlier := sender{c, logger(c)}, len(warningsOf(c))
	counts, started := make(chan bool, 1), make(chan struct{})
	go func() {
		defer close(started)
		select {
		case <-time.After(pingStart):
		case isRun := <-counts:
			if !isRun {
				return
			}
		}
		if c.Command.Name != "watch" && !c.Bool("live") { // these have no end
			s.ping("start", "")
		}
	}()
	return func(err error) {
		if c.Context.Err() != nil {
			return
		}
		n := news{operation: c.Command.Name, err: lasting(c, err), role: newRole(c.App.Metadata["result"])}
		isDaemon := c.Command.Name == "watch" && !c.Bool("once") || c.Bool("live")
		if !isDaemon { // its warnings may be old
			n.warnings = warningsOf(c)[earlier:]
		}
		isBusy := err != nil && n.err == nil                 // the other run notifies
		isPromoted := isDaemon && err == nil && n.role == "" // by promote, or it has handed over: these report it
		isNews := !isBusy && !isPromoted
		if counts <- isNews; !isNews {
			return
		}
		var pinged sync.WaitGroup
		pinged.Go(func() {
			<-started
			s.pingEnd(n.err)
		})
		n.report(s)
		pinged.Wait()
	}
}

// report sends what is new in each way that the options name. What could not be sent is new again for the next run.
func (n news) report(s sender) {
	c := s.c
	ways := slices.DeleteFunc([]string{byWebhook, byCommand}, func(way string) bool { return c.String(way) == "" })
	if len(ways) == 0 {
		return
	}
	before, sent, late := readReported(c), make([]bool, len(ways)), make([][]string, len(ways))
	var all sync.WaitGroup
	for i, way := range ways {
		all.Go(func() {
			for key, role := range before.unsent(way) {
				if role.send(s, way, "role", nil) {
					late[i] = append(late[i], key)
				}
			}
			event, warnings := n.event(way, before)
			sent[i] = event == "" || n.send(s, way, event, warnings)
		})
	}
	all.Wait()
	now, err := incremental.Now()
	if err != nil {
		return
	}
	err = changeReported(c, func(r reported) {
		for i, way := range ways {
			for _, key := range late[i] {
				delete(r, key)
			}
			seen := n.keys(way)
			if !sent[i] {
				if n.role != "" { // only this run knows it
					r.add(unsentRole(way, n.operation, n.role), now)
				}
				continue
			}
			for _, key := range seen {
				if _, known := r[key]; !known {
					r.add(key, now)
				}
			}
			r.settle(way, n.operation, seen, n.err)
		}
	})
	if err != nil {
		s.log.Warn("there is no record of the notifications: each run sends them again", "err", err)
	}
}

// keys returns those of the troubles.
func (n news) keys(way string) (keys []string) {
	for _, text := range n.warnings {
		keys = append(keys, trouble(way, n.operation, "warning", text))
	}
	if n.err != nil {
		keys = append(keys, trouble(way, n.operation, "error", n.err.Error()))
	}
	return keys
}

// event returns what there is to report after the reports before, "" for nothing.
func (n news) event(way string, before reported) (event string, warnings []string) {
	keys := n.keys(way)
	for i, text := range n.warnings {
		if !before.has(keys[i]) {
			warnings = append(warnings, text)
		}
	}
	switch {
	case n.err != nil && !before.has(keys[len(keys)-1]):
		return "failure", warnings
	case n.role != "":
		return "role", warnings
	case n.err == nil && before.has(way+" "+n.operation+" error "):
		return "recovery", warnings
	case len(warnings) > 0:
		return "warning", warnings
	}
	return "", nil
}

// send reports whether it has sent the notification.
func (n news) send(s sender, way, event string, warnings []string) bool {
	c := s.c
	host, _ := os.Hostname()
	what := map[string]string{"failure": "has failed", "role": n.role, "recovery": "works again",
		"warning": "warns"}[event]
	doc := notification{Event: event, Operation: n.operation, Host: host, Storage: c.String("storage"),
		Data: c.String("data"), Repository: transport.WithoutPassword(c.String("repository")),
		Summary:  subject(c, n.operation) + " on " + host + " " + what,
		ExitCode: fault.ExitCode(n.err), Warnings: warnings, At: time.Now().UTC()}
	lines := append([]string{doc.Summary}, warnings...)
	if event == "failure" {
		doc.Problem, doc.Next = n.err.Error(), fault.Advice(n.err).String()
		lines = slices.Insert(lines, 1, fault.Explain(n.err))
	}
	doc.Text = strings.Join(lines, "\n")
	if way == byCommand {
		return hook{option: byCommand, operation: n.operation, result: doc, err: n.err}.follow(c) == nil
	}
	body, err := json.Marshal(doc)
	return err == nil && s.post(way, c.String(way), "application/json", body) == nil
}

// subject names a command and its database for people.
func subject(c *cli.Context, command string) string {
	name := cmp.Or(c.String("storage"), c.String("data"), c.String("repository"))
	return command + " of " + transport.WithoutPassword(name)
}

// newRole returns the role that a command has given to this node, "" if that is no news.
func newRole(result any) string {
	const master = "has made this node the master"
	switch r := result.(type) {
	case standby.PromoteResult:
		if !r.Already {
			return master
		}
	case standby.WatchResult:
		if r.TookOver {
			return master
		}
	case handover.Result:
		if r.State == handover.HandedOver && !r.Already {
			return "has made " + r.Successor + " the master in place of this node"
		}
	case rejoin.Result:
		if r.Way != rejoin.Nothing {
			return "has made this node a standby"
		}
	}
	return ""
}
