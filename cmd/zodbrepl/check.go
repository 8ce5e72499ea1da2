package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/restore/monitor"
	"zodbrepl/transport"
)

func checkCommand() *cli.Command {
	textfile := &cli.StringFlag{Name: "textfile",
		Usage: "write the result as metrics to `FILE`, for Prometheus' node_exporter, and print none"}
	flags := judgedFlags()
	flags[0] = flags[0].(needed).StringFlag // a host may see a repository only
	cmd := command(&cli.Command{
		Name:  "check",
		Usage: "report the protection of a database to monitoring",
		Flags: withPlace(append(flags,
			&cli.BoolFlag{Name: "preflight",
				Usage: "before going live: try everything that this host will need, as the master or as a standby"},
			textfile, jsonFlag)...),
		Action: checkAction,
	}, nil, `Prints one line, as the plug-ins of Nagios, Icinga, Checkmk and Xymon do, and
behind it a line for each problem with its remedy. On a master it compares
Data.fs with its repository, with each target and with the standbys that
follow them. On a standby it compares Data.fs with the repository that watch
follows. From half of a limit on, the result is WARNING. If a repository
cannot be read, it is UNKNOWN. It takes no lock and changes nothing. On any
other host, --repository alone checks what that repository has.

With --preflight it prints a line for each repository and each problem: the
rights of this account and of the others, room for the next full, the clocks,
the connection, the locks, and whether the histories belong together. In each
repository it writes a small file, and removes it.

With --textfile, for cron, it ends with 0 when FILE is written, whatever the
result is. FILE has all databases, and its name ends in .prom.`,
		"zodbrepl check -f /srv/zeo/Data.fs -r /var/backups/zodb --target /mnt/zodb")
	text, _, _ := strings.Cut(cmd.Description, "\n\nExit codes:")
	cmd.Description = text + "\n\nExit codes:\n    0  OK\n    1  WARNING\n    2  CRITICAL\n" +
		"    3  UNKNOWN, also when the command line is wrong"
	configure := cmd.Before
	cmd.Before = func(c *cli.Context) error {
		file := c.String(textfile.Name)
		if file != "" && !strings.HasSuffix(file, ".prom") {
			return fault.New(fault.Usage, "check: --textfile %s: node_exporter reads only files that end in .prom",
				file)
		}
		if file != "" && c.Bool("preflight") {
			return fault.New(fault.Usage, "check: --textfile is for cron, and --preflight for a person")
		}
		run := c.Context.Value(checkKey{}).(*check)
		run.textfile = file // also when configure fails
		err := configure(c)
		if names, ok := c.App.Metadata["storages"].([]string); ok {
			run.storages = names
		}
		return err
	}
	return cmd
}

// judgedFlags are the options that name a node and its limits.
func judgedFlags() []cli.Flag {
	return append([]cli.Flag{
		dataFlag("the node's `DATA.FS`"),
		&cli.StringFlag{Name: "from",
			Usage: "the `REPOSITORY` that a standby follows; by default the one that watch followed"},
		&cli.StringFlag{Name: "blobs", Usage: "the blob directory `DIR` of the Data.fs"},
		&cli.DurationFlag{Name: "max-age", Value: 15 * time.Minute,
			Usage: "CRITICAL when a transaction is older than `TIME`, and a repository lacks it"},
		&cli.DurationFlag{Name: "max-lag", Value: monitor.DefaultMaxLag,
			Usage: "CRITICAL when a standby has lacked something for longer than `TIME`"},
		&cli.StringFlag{Name: "max-drill-age",
			Usage: "CRITICAL when no zodbrepl drill has succeeded for that `AGE`: 30d. By default none is needed"},
		&cli.StringFlag{Name: "max-verify-age",
			Usage: "CRITICAL when zodbrepl verify --max-time has not read all of the repository for that " +
				"`AGE`. By default it need not"},
		&cli.StringFlag{Name: "min-free", Value: "1G",
			Usage: "CRITICAL when a disk with a repository has less than `SIZE` free: 500M, 20G"},
		&cli.StringFlag{Name: "min-free-for", Value: "7d",
			Usage: "WARNING when a disk with a repository is full within `AGE`, at the rate of the last days"},
	}, masterFlags()...)
}

// masterFlags are the options that name what a master writes to.
func masterFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "repository", Aliases: []string{"r"},
			Usage: "the `REPOSITORY` that a master backs up into"},
		&cli.StringSliceFlag{Name: "target", Usage: "a `TARGET` that a master ships to; may be repeated"},
	}
}

// withPlaces calls do with the places that the options name. Each is asked for a short time only.
func withPlaces(c *cli.Context, do func([]monitor.Place) error) error {
	o, err := targetOptions(c)
	if err != nil {
		return err
	}
	var places []monitor.Place
	for i, where := range slices.Concat([]string{c.String("repository")}, c.StringSlice("target")) {
		if i == 0 && where == "" {
			continue
		}
		place, err := openBriefly(c, where, o)
		if err != nil {
			return err
		}
		defer place.Close()
		places = append(places, monitor.Place{Source: place, Local: transport.LocalDir(where)})
	}
	return do(places)
}

// checked is the result of check for one database.
type checked struct {
	Storage string `json:"storage,omitempty"`
	monitor.Verdict
	status *monitor.Status // nil: it could not be read
	err    error           // why
	label  string          // the database in the metrics
}

// check is a run of the command for one or several databases.
type check struct {
	mu       sync.Mutex // guards results and json: several databases may be checked at the same time
	results  []checked
	storages []string // the databases in their order, if there are several
	json     bool     // they are printed already
	textfile string   // "" for none
}

// checkKey is the key of the context under which the check is.
type checkKey struct{}

// mustNameNode returns an error unless the options name a node, or else a repository alone.
func mustNameNode(c *cli.Context) error {
	if c.String("data") != "" || c.String("repository") != "" && c.String("from") == "" {
		return nil
	}
	return fault.New(fault.Usage, "%s: --data is required", c.Command.Name).
		Remedy("give it, or only --repository to see what a repository has")
}

// storageLabel returns the label of a database in the metrics: its name, or its path if it has none.
func storageLabel(c *cli.Context) string {
	return cmp.Or(c.String("storage"), c.String("data"), c.String("repository"))
}

func checkAction(c *cli.Context) error {
	read := readChecked
	if c.Bool("preflight") {
		read = preflight
	}
	var result checked
	err := mustNameNode(c)
	if err == nil {
		result, err = read(c)
	}
	if err != nil {
		return err
	}
	run := c.Context.Value(checkKey{}).(*check)
	run.mu.Lock()
	defer run.mu.Unlock()
	run.results = append(run.results, result)
	if run.json = c.Bool("json"); run.json {
		return report(c, result, nil)
	}
	return nil
}

// readChecked reads the status of the node that the judgedFlags name, and judges it. The error is one of the options:
// a status that cannot be read is a result.
func readChecked(c *cli.Context) (checked, error) {
	result := checked{Storage: c.String("storage"), label: storageLabel(c)}
	at, err := incremental.Now()
	if err != nil {
		return result, err
	}
	limits, err := limitsOf(c, at)
	if err != nil {
		return result, err
	}
	var s monitor.Status
	err = withPlaces(c, func(places []monitor.Place) error {
		return onFollowed(func(c *cli.Context, from incremental.Place) error {
			var err error
			s, err = readStatus(c, from, places)
			return err
		})(c)
	})
	if err != nil {
		result.err, result.Verdict = err, unknownVerdict(err)
	} else {
		result.status = &s
		result.Verdict = s.Check(limits, at)
	}
	a := advisorOf(c)
	for i, f := range result.Findings {
		result.Findings[i].Next = a.complete(f.Next)
	}
	return result, nil
}

// unknownVerdict is the verdict on a database whose status cannot be read.
func unknownVerdict(err error) monitor.Verdict {
	return monitor.Verdict{Level: monitor.Unknown, Summary: err.Error(),
		Findings: []monitor.Finding{{Level: monitor.Unknown, Text: err.Error(), Next: fault.Advice(err).String()}}}
}

func limitsOf(c *cli.Context, at time.Time) (monitor.Limits, error) {
	limits := monitor.Limits{Age: c.Duration("max-age"), Lag: c.Duration("max-lag")}
	var err error
	if limits.Free, err = transport.ParseRate(c.String("min-free")); err != nil {
		return limits, fault.New(fault.Usage, "%s: --min-free %q", c.Command.Name, c.String("min-free")).Because(err)
	}
	for option, limit := range map[string]*time.Duration{"max-drill-age": &limits.Drill,
		"max-verify-age": &limits.Verified, "min-free-for": &limits.Full} {
		if age := c.String(option); age != "" {
			oldest, err := incremental.ParseAge(age)
			if err != nil {
				return limits, err
			}
			*limit = at.Sub(oldest.Before(at))
		}
	}
	return limits, nil
}

// runCheck runs check, and returns its own exit codes.
func runCheck(ctx context.Context, args []string, stdout io.Writer) int {
	var run check
	var failure bytes.Buffer
	err := execute(context.WithValue(ctx, checkKey{}, &run), args, stdout, &failure, "")
	slices.SortFunc(run.results, func(a, b checked) int {
		return slices.Index(run.storages, a.Storage) - slices.Index(run.storages, b.Storage)
	})
	if run.textfile != "" {
		if failed := run.writeTextfile(err); err == nil && failed == nil {
			return 0
		} else if err == nil {
			fmt.Fprintf(&failure, "zodbrepl: %s\n", fault.Explain(failed))
			err = failed
		}
	}
	if err != nil {
		fmt.Fprintf(&plain.Writer{W: stdout}, "ZODBREPL UNKNOWN - %s", strings.ReplaceAll(failure.String(), "|", "/"))
		return int(monitor.Unknown)
	}
	level := monitor.OK
	for _, r := range run.results {
		level = monitor.Worst(level, r.Level)
	}
	if len(run.results) > 0 && !run.json {
		printChecked(&plain.Writer{W: stdout}, level, run.results)
	}
	return int(level)
}

// writeTextfile writes the metrics of all databases. If the check itself has failed, they are followed by its level.
func (run *check) writeTextfile(checkErr error) error {
	now, err := incremental.Now()
	if err != nil {
		return err
	}
	m := monitor.Metrics{}
	for _, r := range run.results {
		m.SetVerdict(r.label, r.Verdict, now)
		if r.status != nil {
			m.SetStatus(r.label, *r.status, r.Verdict)
		}
	}
	if checkErr != nil {
		m.SetVerdict("", monitor.Verdict{Level: monitor.Unknown}, now)
	}
	if err := durable.WritePublic(run.textfile, []byte(m.String())); err != nil {
		return fault.New(nil, "check: --textfile").Because(err).Keeping("%s is unchanged", run.textfile).
			Remedy("give the directory of node_exporter's --collector.textfile.directory, and run check as a user " +
				"that may write to it")
	}
	return nil
}

// printChecked writes the output of a plug-in: a line with the gravest problem and the measures, then the problems.
func printChecked(w io.Writer, level monitor.Level, all []checked) {
	text := func(s string) string { return strings.ReplaceAll(plain.Line(s), "|", "/") } // a | begins the measures
	var summary, measures, details []string
	for _, r := range all {
		name := ""
		if len(all) > 1 {
			name = r.Storage + ": "
		}
		if r.Level == level {
			summary = append(summary, name+text(r.Summary))
		}
		prefix := ""
		if len(all) > 1 {
			prefix = r.Storage + " "
		}
		for _, m := range r.Measures {
			m.Label = prefix + m.Label
			measures = append(measures, m.String())
		}
		if r.status != nil {
			for _, c := range r.status.Copies {
				measures = append(measures, c.Sizes(prefix)...)
			}
		}
		for _, f := range r.Findings {
			details = append(details, fmt.Sprintf("%s%s - %s", name, f.Level, text(f.Text)))
			if f.Next != "" {
				details = append(details, "  next: "+text(f.Next))
			}
		}
	}
	fmt.Fprintf(w, "ZODBREPL %s - %s", level, strings.Join(summary, "; "))
	if len(measures) > 0 {
		fmt.Fprintf(w, " | %s", strings.Join(measures, " "))
	}
	fmt.Fprintln(w)
	for _, line := range details {
		fmt.Fprintln(w, line)
	}
}
