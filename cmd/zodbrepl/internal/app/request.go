package app

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"runtime"

	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/transport/s3/accesskey"
)

// Request is a command line whose options are resolved.
type Request struct {
	CommandLine
	Stdout, stderr io.Writer
	// Options are those of the only database. With several, they have the command line and the environment alone.
	Options Options
	Jobs    []Job // one for each database
	// IsService: the command runs until it is stopped.
	IsService bool
}

// Job is the work of a command on one database.
type Job struct {
	Storage string // the name of the database if it is one of several
	Site    string // likewise, the name of its site
	Options Options
	// Unresolved is an error in the settings, and Invalid one in the resolved options. Neither hinders another job.
	Unresolved, Invalid error
}

// NewRequest parses a command line and resolves its options. The request is never nil, so that it can print the error.
func NewRequest(ctx context.Context, args []string, stdout, stderr io.Writer) (r *Request, err error) {
	r = &Request{Stdout: stdout, stderr: stderr}
	if r.CommandLine, err = Parse(args, stdout, stderr); err != nil || r.Command == nil {
		return r, err
	}
	return r.load(ctx)
}

// Reload returns the request with other options, resolved by the environment and the configuration as they are now.
func (r *Request) Reload(ctx context.Context, c *Command, given []GivenOption) (*Request, error) {
	line := CommandLine{Command: c, words: r.words[:2], Given: given}
	return (&Request{CommandLine: line, Stdout: io.Discard, stderr: io.Discard}).load(ctx)
}

func (r *Request) load(ctx context.Context) (*Request, error) {
	v, err := r.NewValues()
	r.Options, r.IsService = v.options, r.Command.Is.Has(ForAll) || v.options.Mode().Service
	if err = cmp.Or(err, WorksOn(runtime.GOOS, r.Command, os.Geteuid())); err != nil {
		return r, err
	}
	timezone.SetSite(v.options.Shared().siteZone)
	if err := r.refuseMomentAsHook(ctx); err != nil {
		return r, err
	}
	copied := *r
	resolved, err := ui.Interruptible(ctx, func() (*Request, error) { return &copied, copied.resolve(v) })
	if resolved == nil {
		r.Options = nil // they are still being set
		return r, err
	}
	if err == nil {
		accesskey.Use(pathsOf(filesOf(v.options.Shared()))...)
		resolved.adviseNodeName()
	}
	return resolved, err
}

func pathsOf(files []*ConfigFile) (paths []string) {
	for _, file := range files {
		paths = append(paths, file.Path)
	}
	return paths
}

// resolve adds the environment and the configuration to the options, and makes the jobs.
func (r *Request) resolve(v *Values) error {
	several, err := v.Configure()
	if o, ok := v.options.(completer); ok && err == nil {
		err = o.Complete(r.CommandLine)
	}
	timezone.SetSite(v.options.Shared().siteZone) // a path may have selected another site than was assumed so far
	if err = cmp.Or(err, v.finish()); err != nil {
		return err
	}
	if several == nil {
		r.Jobs = []Job{{Options: v.options, Invalid: r.validate(v)}}
		return nil
	}
	if !r.Command.Takes(len(r.Arguments)) {
		return r.checkArguments(v)
	}
	at := &sharedMoment{}
	for _, selected := range several {
		j := r.jobFor(v.options.Shared().Host, selected)
		j.Options.Shared().moment = at
		r.Jobs = append(r.Jobs, j)
	}
	sharePings(r.Jobs)
	return v.options.Shared().checkShared()
}

// NewValues returns the options that the command line alone gives.
func (r *Request) NewValues() (*Values, error) {
	v, err := r.Command.NewValues(r.Given...)
	v.options.Shared().Arguments = r.Arguments
	return v, err
}

// jobFor returns the job for one of several databases.
func (r *Request) jobFor(host *Host, s Selected) Job {
	v, err := r.NewValues()
	v.options.Shared().Host = host
	j := Job{Storage: s.Name, Site: s.File.Name(), Options: v.options}
	if s.Err != nil {
		v.options.Shared().Storage = s.Name
		if r.Command.Use.Has(site.Observes) { // the report has a line for this site too
			v.options.Shared().Unreadable = s.Err
		} else {
			j.Unresolved = s.Err
		}
		return j
	}
	j.Unresolved = cmp.Or(err, v.setFromEnvironment(), v.setStorage(s.File, s.Storage), v.finish())
	if !r.Command.Is.Has(ForAll) { // its one command line is for databases in different modes
		j.Invalid = r.validate(v)
	}
	return j
}

func (r *Request) validate(v *Values) error {
	return cmp.Or(r.checkArguments(v), r.CheckUsed(v), v.options.Shared().checkShared())
}

func (r *Request) IsForSeveral() bool { return len(r.Jobs) > 1 }

// Console returns the console of the request as a whole.
func (r *Request) Console() *ui.Console {
	c := &ui.Console{Stdout: r.Stdout, Stderr: r.stderr}
	if r.Options != nil {
		c.OutputOptions = r.Options.Shared().OutputOptions
	}
	return c
}

// Fail prints an error that no job has printed, and returns it.
func (r *Request) Fail(ctx context.Context, err error) error {
	if err == nil || isShown(err) {
		return err
	}
	err = fault.Stopped(ctx, err)
	explained := explain(err, r.words[1], r.Options)
	r.Console().PrintError(explained)
	service.SendFailure(explained)
	return err
}

// Action is the work of a job. It returns the result for the hooks, as --json prints it; nil: there is none.
type Action func(context.Context, Options, *ui.Console) (any, error)

// run does the work between the hooks, and prints its error.
func (j Job) run(ctx context.Context, stdout, stderr io.Writer, do Action) error {
	o := j.Options.Shared()
	out := &ui.Console{OutputOptions: o.OutputOptions, Stdout: stdout, Stderr: stderr, Storage: j.Storage}
	if j.Unresolved != nil {
		out.PrintError(explain(j.Unresolved, o.Command, j.Options))
		return &shownError{j.Unresolved}
	}
	byCron := o.Is.Has(Notifies) && !ui.IsTerminal(stderr) && notify.ByCron()
	out = Notifying(ctx, *out, j.Options, byCron)
	defer ui.WarnOfForeignFiles(out.Logger())()
	err := j.Invalid
	if err == nil {
		err = WithHooks(ctx, j.Options, out, func() (any, error) { return do(ctx, j.Options, out) })
	}
	failure := journald.At(stderr, slog.LevelError)
	if isShown(err) {
		out.Notifier.End(ctx, err, failure, nil)
		return err
	}
	err = fault.Stopped(ctx, err)
	out.Notifier.End(ctx, err, failure, func(err error) string {
		return out.ErrorText(explain(err, o.Command, j.Options))
	})
	if err != nil {
		service.SendFailure(explain(err, o.Command, j.Options))
		return &shownError{err}
	}
	return nil
}

// Each returns the run of a command that calls its function for each database.
func Each[O Options](do func(context.Context, O, *ui.Console) error) func(context.Context, *Request) error {
	return EachWithResult(func(ctx context.Context, o O, out *ui.Console) (any, error) { return nil, do(ctx, o, out) })
}

// EachWithResult is Each for a command whose hooks receive its result.
func EachWithResult[O Options](do func(context.Context, O, *ui.Console) (any, error)) func(context.Context,
	*Request) error {
	return func(ctx context.Context, r *Request) error { return r.ForEach(ctx, ActionOf(do)) }
}

// ActionOf returns the Action for a function that takes the options struct of its command.
func ActionOf[O Options](do func(context.Context, O, *ui.Console) (any, error)) Action {
	return func(ctx context.Context, o Options, out *ui.Console) (any, error) { return do(ctx, o.(O), out) }
}

// ForEach runs all jobs, and returns the gravest error.
func (r *Request) ForEach(ctx context.Context, do Action) error {
	if !r.IsForSeveral() {
		return r.Jobs[0].run(ctx, r.Stdout, r.stderr, do)
	}
	b := NewBatch(r)
	b.Run(ctx, r.Jobs, do)
	return b.End(ctx)
}

// Collect is for a command that works on all databases at once. It calls add with the options of each, in their
// order, and prints the errors.
func Collect[O Options](ctx context.Context, r *Request, add func(O, *ui.Console) error) error {
	r.Options.Shared().parallel = 1
	return Each(func(_ context.Context, o O, out *ui.Console) error { return add(o, out) })(ctx, r)
}

func (c *Common) NewProgress(out *ui.Console) *ui.StepProgress {
	return &ui.StepProgress{Out: out, Command: c.Command}
}
