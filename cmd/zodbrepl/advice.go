package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// advisor completes the commands of next steps, which may be typed as they are printed. Most errors do not know the
// options that tell where to work. The run that has failed does: they are here by the names of their settings.
type advisor map[string]string

// advisorOf returns that of a command line. With a configuration, the name of the database is enough.
func advisorOf(c *cli.Context) advisor {
	if name := c.String("storage"); name != "" {
		return advisor{"storage": name}
	}
	a := advisor{"data": c.String("output"), "blobs": c.String("blobs")} // those of recover
	for _, s := range settings {
		if option := s.option(c.Command.Name); slices.Contains([]string{"data", "repository", "from"}, s.name) &&
			option != "" {
			a[s.name] = c.String(option)
		}
	}
	if c.Command.Name == "recover" {
		a.recovered()
	}
	return a
}

// adviceLimit is how long the file system of a repository may delay a next step. Tests change it.
var adviceLimit = time.Second

// recovered finds out whether this host backs up into the repository that was read. Otherwise it is a copy, and a
// backup into it would be another history. One that does not answer at once counts as a copy.
func (a advisor) recovered() {
	where := a["repository"]
	dir := incremental.Dir(transport.LocalDir(where))
	backsUp := make(chan bool, 1)
	err := incremental.Await(context.Background(), dir, adviceLimit, func() error {
		_, ok := incremental.Backups.LastSuccess(dir)
		backsUp <- ok
		return nil
	})
	if err != nil || !<-backsUp {
		a["copy"], a["repository"] = where, ""
	}
}

// explain adds the complete next step to an error.
func (a advisor) explain(err error) error {
	next := fault.Advice(err).String()
	if complete := a.complete(next); complete != next {
		return fault.New(nil, "").Because(err).Remedy("%s", complete)
	}
	return err
}

// complete adds to each command of a next step the options that it needs and lacks, if all of them are known. A
// command for another host stays: it has other paths there.
func (a advisor) complete(next string) string {
	commands := newApp(nil, nil).Commands
	var done strings.Builder
	for {
		before, rest, found := strings.Cut(next, "zodbrepl ")
		done.WriteString(before)
		if !found {
			return done.String()
		}
		text := done.String()
		clause := text[strings.LastIndex(text, ";")+1:]
		done.WriteString("zodbrepl ")
		line, cmd, given := commandIn(commands, rest)
		done.WriteString(rest[:line])
		if next = rest[line:]; cmd != nil && !strings.Contains(clause, " on ") {
			done.WriteString(a.missing(cmd, given))
		}
	}
}

// commandIn finds the command with which a text begins: the end of its line, and the options that it has. cmd is nil
// when it is only mentioned in a sentence, or takes arguments.
func commandIn(commands []*cli.Command, text string) (end int, cmd *cli.Command, given []string) {
	const stops = ",;:.)"
	wants := false // the value of an option
	for first := true; ; first = false {
		word, _, _ := strings.Cut(text[end:], " ")
		if strings.HasPrefix(word, "'") { // a quoted value
			if i := strings.Index(text[end+1:], "'"); i >= 0 {
				word, _, _ = strings.Cut(text[end+1+i:], " ")
				word = text[end : end+1+i+len(word)]
			}
		}
		bare := strings.TrimRight(word, stops)
		switch {
		case first:
			i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.Name == bare })
			if i < 0 || strings.TrimSpace(commands[i].ArgsUsage) != "" || bare == "repozo" {
				return end, nil, nil
			}
			cmd = commands[i]
		case wants:
			wants = false
		case strings.HasPrefix(word, "-"):
			name, _, hasValue := strings.Cut(strings.TrimLeft(bare, "-"), "=")
			i := slices.IndexFunc(cmd.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
			if i < 0 {
				return end, nil, nil
			}
			given = append(given, cmd.Flags[i].Names()...)
			f, ok := cmd.Flags[i].(cli.DocGenerationFlag)
			wants = ok && f.TakesValue() && !hasValue
		case strings.HasPrefix(word, "("):
			return end - 1, cmd, given
		default:
			return end, nil, nil
		}
		end += len(bare)
		if end == len(text) || len(bare) < len(word) {
			return end, cmd, given
		}
		end++ // the space
	}
}

// missing returns the options to add to a command that has the given ones.
func (a advisor) missing(cmd *cli.Command, given []string) (options string) {
	if storage := a["storage"]; storage != "" {
		named := slices.ContainsFunc([]string{"data", "repository", "from", "storage"}, func(name string) bool {
			return slices.Contains(given, name)
		})
		if named || !isConfigurable(cmd.Name) {
			return ""
		}
		return " --storage " + fault.Quote(storage)
	}
	add := func(f cli.Flag, value string) {
		name := f.Names()[len(f.Names())-1] // the short one, if there is one
		options += " -" + strings.Repeat("-", min(1, len(name)-1)) + name + " " + fault.Quote(value)
	}
	for _, f := range cmd.Flags {
		name := f.Names()[0]
		if _, ok := f.(needed); slices.Contains(given, name) || !ok && cmd.Name+name != "recoveroutput" {
			continue
		}
		value := a[name]
		switch {
		case name == "output":
			value = a["data"]
		case name == "repository" && value == "" && !slices.Contains([]string{"backup", "handover"}, cmd.Name):
			value = a["copy"]
		}
		if value == "" {
			return ""
		}
		add(f, value)
	}
	i := slices.IndexFunc(cmd.Flags, func(f cli.Flag) bool { return f.Names()[0] == "blobs" })
	if i >= 0 && options != "" && a["blobs"] != "" && !slices.Contains(given, "blobs") && cmd.Name != "verify" {
		add(cmd.Flags[i], a["blobs"])
	}
	return options
}
