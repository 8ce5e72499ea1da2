package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
)

func checkCommand() *app.Command {
	return &app.Command{
		Name:  "check",
		Usage: "check backups and standbys, as a monitoring plug-in",
		Text: `Prints one line, as the plug-ins of Nagios, Icinga, Checkmk and Xymon do, and
then each problem with its next step. On a master it compares Data.fs with
its repository, with each target and with the standbys that follow them. On a
standby it compares Data.fs with the repository that watch follows. At half
of a limit, the result is WARNING. If a repository cannot be read, it is
UNKNOWN. check takes no lock, and writes nothing but a finding. On any other
host, --repository alone checks that repository.

With --preflight it prints a line for each repository and each problem. It
checks the permissions of this account and of the others, the free space for
the next full backup, the clocks, the connection, the locks, and whether the
histories match. It opens the blobs, and sends a test to each configured
notification. In each repository it writes a small file, and removes it. If
the setting exec is "systemctl start UNIT", it asks whether that is allowed.

With --textfile, for cron, it exits with code 0 when FILE is written,
whatever the result is. FILE has all databases, and its name ends in .prom.`,
		Example: "zodbrepl check -f /srv/zeo/Data.fs -r /var/backups/zodb --target /mnt/zodb",
		OwnCodes: "Exit codes:\n    0  OK\n    1  WARNING\n    2  CRITICAL\n" +
			"    3  UNKNOWN, also when the command line is wrong",
		Usual:      "data repository target max-age preflight storage",
		Use:        site.Observes,
		Is:         app.ForEach | app.SpansSites | app.PlugIn,
		SelectedBy: "data repository target",
		Settings:   nodeSettings + " from",
		Options:    func() app.Options { return &checkOptions{} },
	}
}

type checkOptions struct {
	nodeOptions
	preflight bool
	textfile  string
}

func (o *checkOptions) Flags() []cli.Flag {
	return o.WithPlace(append(o.nodeFlags(),
		app.BoolFlag(&o.preflight, "preflight",
			"before going live: test everything that this host will need, as the master or as a standby"),
		app.TextFlag(&o.textfile, "textfile", "",
			"write the result as metrics to `FILE`, for Prometheus' node_exporter, and print nothing"),
		app.TextFlag(&o.Webhook, "webhook", "", "with --preflight: send a test to the webhook at `URL`"),
		app.TextFlag(&o.Notify, "notify", "", "with --preflight: run the notification `COMMAND` with a test"),
		app.TextFlag(&o.Ping, "ping", "", "with --preflight: send a log line to the dead man's switch at `URL`"),
		o.JSONFlag())...)
}

func (o *checkOptions) checkTextfile() error {
	switch {
	case o.textfile == "":
		return nil
	case !strings.HasSuffix(o.textfile, ".prom"):
		return fault.New(fault.Usage, "check: --textfile %s: node_exporter reads only files that end in .prom",
			o.textfile)
	case o.preflight:
		return fault.New(fault.Usage, "check: --textfile and --preflight exclude each other")
	}
	return nil
}

// checkMain runs a command line of check. As a plug-in, check has its own exit codes, and prints its failure as a
// result.
func checkMain(ctx context.Context, args []string, stdout io.Writer) int {
	var failure bytes.Buffer
	r, err := app.NewRequest(ctx, args, stdout, &failure)
	o := &checkOptions{}
	if given, ok := r.Options.(*checkOptions); ok {
		if wrong := given.checkTextfile(); wrong != nil {
			err = wrong
		} else {
			o = given // the text file also reports that the settings cannot be resolved
		}
	}
	var results []nodecheck.Result
	if err == nil && r.Command != nil {
		ctx = r.Context(ctx)
		results, err = checkAll(ctx, r)
	}
	if err = r.Fail(ctx, err); o.textfile != "" {
		if failed := writeTextfile(ctx, o.textfile, results, err); err == nil && failed == nil {
			return 0
		} else if err == nil {
			fmt.Fprintln(&failure, "zodbrepl:", fault.Explain(failed))
			err = failed
		}
	}
	if err != nil {
		fmt.Fprint(&plain.Writer{W: stdout}, "ZODBREPL UNKNOWN - ", withoutBars(failure.String()))
		return int(triage.Unknown)
	}
	level := triage.OK
	for _, result := range results {
		level = triage.Worst(level, result.Level)
	}
	if len(results) > 0 && !o.JSON {
		printChecked(&plain.Writer{W: stdout}, level, results, r.SpansSites())
	}
	return int(level)
}

// checkAll returns the results of the databases in their order, without those that have an error.
func checkAll(ctx context.Context, r *app.Request) (results []nodecheck.Result, err error) {
	var done sync.Map // by options: several databases may be checked at the same time
	err = app.Each(func(ctx context.Context, o *checkOptions, out *ui.Console) error {
		result, err := runCheck(ctx, o, out.Logger())
		if err != nil {
			return err
		}
		if done.Store(o, result); o.JSON {
			return out.Report(result, nil)
		}
		return nil
	})(ctx, r)
	for _, j := range r.Jobs {
		if result, ok := done.Load(j.Options); ok {
			results = append(results, result.(nodecheck.Result))
		}
	}
	return results, err
}

func runCheck(ctx context.Context, o *checkOptions, log *slog.Logger) (nodecheck.Result, error) {
	if err := o.mustNameNode(); err != nil {
		return nodecheck.Result{}, err
	}
	n := observed{nodeOptions: &o.nodeOptions, log: log}
	if o.preflight && o.Unreadable == nil {
		return runPreflight(ctx, n)
	}
	if cmp.Or(o.Webhook, o.Notify, o.Ping) != "" {
		return nodecheck.Result{}, fault.New(fault.Usage, "check: --webhook, --notify and --ping need --preflight").
			Remedy("check itself sends no notifications; give these options to backup or watch")
	}
	return n.read(ctx)
}

// writeTextfile writes the metrics of all databases. If the check itself has failed, they are followed by its level.
func writeTextfile(ctx context.Context, path string, results []nodecheck.Result, checkErr error) error {
	now := clock.Now(ctx)
	m := monitor.Metrics{}
	for _, r := range results {
		m.SetVerdict(r.Label, r.Verdict, now)
		if r.Status != nil {
			m.SetStatus(r.Label, *r.Status, r.Verdict)
		}
	}
	if checkErr != nil {
		m.SetVerdict("", monitor.Verdict{Level: triage.Unknown}, now)
	}
	if err := durable.WritePublic(path, []byte(m.String())); err != nil {
		return fault.New(nil, "check: --textfile").Because(err).Keeping("%s is unchanged", path).
			Remedy("give the directory of node_exporter's --collector.textfile.directory, and run check as a user " +
				"that may write to it")
	}
	return nil
}

// withoutBars replaces each bar, which would begin the measures. A next step has one only in a word that fault.Quote
// has quoted, and there the shell must still get it: otherwise the command would be about another file.
func withoutBars(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		bar := "/"
		if strings.HasPrefix(strings.TrimSpace(line), "next: ") {
			bar = `'"$(printf '\174')"'`
		}
		b.WriteString(strings.ReplaceAll(line, "|", bar))
	}
	return b.String()
}

// printChecked writes the output of a plug-in: a line with the gravest problem and the measures, then the problems.
// For several sites, a line for each database comes before the problems.
func printChecked(w io.Writer, level triage.Level, all []nodecheck.Result, spansSites bool) {
	text := func(s string) string { return withoutBars(plain.Line(s)) }
	var summary, measures, overview, details []string
	for _, r := range all {
		name := ""
		if len(all) > 1 {
			name = r.Storage + ": "
		}
		if r.Level == level {
			summary = append(summary, name+text(r.Summary))
		}
		if spansSites {
			overview = append(overview, fmt.Sprintf("%s%s - %s", name, r.Level, text(r.Summary)))
		}
		prefix := ""
		if len(all) > 1 {
			prefix = r.Storage + " "
		}
		for _, m := range r.Measures {
			m.Label = prefix + m.Label
			measures = append(measures, m.String())
		}
		if r.Status != nil {
			for _, c := range r.Status.Copies {
				measures = append(measures, c.Sizes(prefix)...)
			}
		}
		for _, f := range r.Findings {
			details = append(details, fmt.Sprintf("%s%s - %s", name, f.Level, text(f.Text)))
			for _, line := range ui.NextLines(f.Next.String()) {
				details = append(details, text("  next: "+line))
			}
		}
	}
	if spansSites && level == triage.OK {
		summary = []string{fault.Count(len(all), "database")}
	}
	plain.Fprintf(w, "ZODBREPL %s - %s", level, strings.Join(summary, "; "))
	if len(measures) > 0 {
		plain.Fprintf(w, " | %s", strings.Join(measures, " "))
	}
	fmt.Fprintln(w)
	for _, line := range slices.Concat(overview, details) {
		fmt.Fprintln(w, line)
	}
}
