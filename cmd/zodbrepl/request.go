package main

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"os"
	"runtime"

	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/journald"
	"zodbrepl/internal/notify"
)

// request is a command line whose options are resolved.
type request struct {
	commandLine
	stdout, stderr io.Writer
	// options are those of the only database. With several, they have the command line and the environment alone.
	options options
	jobs    []job // one for each database
	// isService: the command runs until it is stopped.
	isService bool
}

// job is the work of a command on one database.
type job struct {
	storage string // the name of the database if it is one of several
	options options
	// unresolved is an error in the settings, and invalid one in the resolved options. Neither hinders another job.
	unresolved, invalid error
}

// newRequest parses a command line and resolves its options. The request is never nil, so that it can print the error.
func newRequest(ctx context.Context, args []string, stdout, stderr io.Writer) (r *request, err error) {
	r = &request{stdout: stdout, stderr: stderr}
	if r.commandLine, err = parse(args, stdout, stderr); err != nil || r.command == nil {
		return r, err
	}
	v, err := r.newValues()
	r.options, r.isService = v.options, r.command.is.has(forAll) || v.options.mode().service
	if err = cmp.Or(err, worksOn(runtime.GOOS, r.command, os.Geteuid())); err != nil {
		return r, err
	}
	if err := r.refuseMomentAsHook(); err != nil {
		return r, err
	}
	copied := *r
	resolved, err := interruptible(ctx, func() (*request, error) { return &copied, copied.resolve(v) })
	if resolved == nil {
		r.options = nil // they are still being set
		return r, err
	}
	if err == nil {
		err = resolved.nameNode()
	}
	return resolved, err
}

// resolve adds the environment and the configuration to the options, and makes the jobs.
func (r *request) resolve(v *values) error {
	several, err := v.configure()
	if o, ok := v.options.(completer); ok && err == nil {
		err = o.complete(r.commandLine)
	}
	if err = cmp.Or(err, v.finish()); err != nil {
		return err
	}
	if several == nil {
		r.jobs = []job{{options: v.options, invalid: r.validate(v)}}
		return nil
	}
	if !r.command.takes(len(r.arguments)) {
		return r.checkArguments(v)
	}
	at := &sharedMoment{}
	for _, storage := range several {
		j := r.jobFor(v.options.shared().file, storage)
		j.options.shared().moment, r.jobs = at, append(r.jobs, j)
	}
	sharePings(r.jobs)
	return v.options.shared().checkShared()
}

// newValues returns the options that the command line alone gives.
func (r *request) newValues() (*values, error) {
	v, err := r.command.newValues(r.given...)
	v.options.shared().arguments = r.arguments
	return v, err
}

// jobFor returns the job for one of several databases.
func (r *request) jobFor(file *configFile, storage config.Storage) job {
	v, err := r.newValues()
	j := job{storage: storage.Name, options: v.options}
	j.unresolved = cmp.Or(err, v.setFromEnvironment(), v.setStorage(file, storage), v.finish())
	if !r.command.is.has(forAll) { // its one command line is for databases in different modes
		j.invalid = r.validate(v)
	}
	return j
}

func (r *request) validate(v *values) error {
	return cmp.Or(r.checkArguments(v), r.checkUsed(v), v.options.shared().checkShared())
}

func (r *request) isForSeveral() bool { return len(r.jobs) > 1 }

// console returns that of the request as a whole.
func (r *request) console() *console {
	c := &console{stdout: r.stdout, stderr: r.stderr}
	if r.options != nil {
		c.outputOptions = r.options.shared().outputOptions
	}
	return c
}

// fail prints an error that no job has printed, and returns it.
func (r *request) fail(ctx context.Context, err error) error {
	if err == nil || isShown(err) {
		return err
	}
	err = fault.Stopped(ctx, err)
	r.console().printError(explain(err, r.words[1], r.options))
	return err
}

// action is the work of a job. It returns the result for the hooks, as --json prints it; nil: there is none.
type action func(context.Context, options, *console) (any, error)

// run does the work between the hooks, and prints its error.
func (j job) run(ctx context.Context, stdout, stderr io.Writer, do action) error {
	o := j.options.shared()
	out := &console{outputOptions: o.outputOptions, stdout: stdout, stderr: stderr, storage: j.storage}
	if j.unresolved != nil {
		out.printError(explain(j.unresolved, o.command, j.options))
		return &shownError{j.unresolved}
	}
	byCron := o.is.has(notifies) && !isTerminal(stderr) && notify.ByCron()
	out = out.notifying(ctx, j.options, byCron)
	defer warnOfForeignFiles(out.logger())()
	err := j.invalid
	if err == nil {
		err = withHooks(ctx, j.options, out, func() (any, error) { return do(ctx, j.options, out) })
	}
	failure := journald.At(stderr, slog.LevelError)
	if isShown(err) {
		out.notifier.End(ctx, err, failure, nil)
		return err
	}
	err = fault.Stopped(ctx, err)
	out.notifier.End(ctx, err, failure, func(err error) string {
		return out.errorText(explain(err, o.command, j.options))
	})
	if err != nil {
		return &shownError{err}
	}
	return nil
}

// each returns the run of a command that calls its function for each database.
func each[O options](do func(context.Context, O, *console) error) func(context.Context, *request) error {
	return eachWithResult(func(ctx context.Context, o O, out *console) (any, error) { return nil, do(ctx, o, out) })
}

// eachWithResult is each for a command whose hooks receive its result.
func eachWithResult[O options](do func(context.Context, O, *console) (any, error)) func(context.Context,
	*request) error {
	return func(ctx context.Context, r *request) error { return r.forEach(ctx, actionOf(do)) }
}

func actionOf[O options](do func(context.Context, O, *console) (any, error)) action {
	return func(ctx context.Context, o options, out *console) (any, error) { return do(ctx, o.(O), out) }
}

// forEach runs all jobs, and returns the gravest error.
func (r *request) forEach(ctx context.Context, do action) error {
	if !r.isForSeveral() {
		return r.jobs[0].run(ctx, r.stdout, r.stderr, do)
	}
	b := newBatch(r)
	b.run(ctx, r.jobs, do)
	return b.end(ctx)
}

// collect is for a command that works on all databases at once. It calls add with the options of each, in their
// order, and prints the errors.
func collect[O options](ctx context.Context, r *request, add func(O, *console) error) error {
	r.options.shared().parallel = 1
	return each(func(_ context.Context, o O, out *console) error { return add(o, out) })(ctx, r)
}
