package rejoining

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/transport/encrypted"
)

// keepKey follows a rejoin that has succeeded. It makes the configuration in KeepKeyIn use a copy of the
// recovery.key that was typed, and follow the repository that this key has opened. The copy comes first, and the same
// command finishes after a crash.
//
// Without the service, the caller may be a script that gives watch the key too. Then only root keeps a key, never one
// from a pipe, and a failure does not change the result.
func (o Options) keepKey(ctx context.Context, log *slog.Logger) error {
	if o.Rejoin.DryRun || o.KeepKeyIn == nil || o.DB.From.Key == "" {
		return nil
	}
	isNeeded := service.Runs(o.DB.Data)
	if !isNeeded && (os.Geteuid() != 0 || encrypted.IsPipe(o.DB.From.Key)) {
		return nil
	}

	path, err := o.configureKey(ctx)
	const kept = "the configuration now uses a copy of the key, with which this standby follows"
	switch {
	case err == nil && isNeeded: // it is the purpose of the option, and worth no notification
		log.Info(kept, "file", path, "repository", o.DB.From.Name)
	case err == nil:
		log.Warn(kept, "file", path, "repository", o.DB.From.Name)
	case isNeeded:
		return fault.New(nil, "%s is a standby now, but the key was not kept for the service", o.DB.Data).Because(err).
			Remedy("correct that, and run the same command again as root")
	default:
		log.Warn("the key was not kept: watch needs --key too", "err", err)
	}
	return nil
}

// configureKey copies the typed key, changes the configuration, and returns the path of the copy.
func (o Options) configureKey(ctx context.Context) (path string, err error) {
	if err := o.refuseLostKey(); err != nil {
		return "", err
	}
	owner, err := os.Stat(o.DB.Data)
	if err != nil { // rejoin has put it aside
		owner, err = os.Stat(filepath.Dir(o.DB.Data))
	}
	if err != nil {
		return "", err
	}
	if path, err = site.KeepKey(o.KeepKeyIn.Path, o.DB.From.Key, owner); err != nil {
		return "", err
	}
	if err := app.OwnerOf(owner).MayRead(path); err != nil {
		return "", err
	}

	crashpoint.At(ctx, "rejoin: key copied")
	file, err := o.KeepKeyIn.Read()
	if err != nil {
		return "", err
	}
	return path, config.SetInFile(o.KeepKeyIn.Path, app.SettingNames(), o.keyChange(file, path))
}

// refuseLostKey refuses to replace a setting "from" that has the key of a target, which could then get plain text.
func (o Options) refuseLostKey() error {
	s := o.DB.Configured
	isKeyedByFrom := func(target site.Address) bool { return target.Is(s.From) && !target.DecidesKey() }
	if s.From.Is(o.DB.From) || !s.From.DecidesKey() || !slices.ContainsFunc(s.Targets, isKeyedByFrom) {
		return nil
	}
	return fault.New(fault.Usage, `the setting "from" cannot be changed to %s, because it has the key of the target `+
		`%s: add that key to its URL in "targets"`, o.DB.From.Name, s.From.Name)
}

// keyChange returns the change by which this database follows with a key, and no other database or target is affected.
func (o Options) keyChange(file config.File, key string) config.Change {
	s := o.DB.Configured
	change := config.Change{Storage: o.DB.Name, Name: "key", Value: key}
	switch {
	case !s.From.Is(o.DB.From): // the configured one may be missing the promotion
		change.Name = "from"
		change.Value = o.DB.From.WithKeyFirst(key)
	case s.From.DecidesKey() || !isOnePair(s.Key, key):
		change.Name = "from"
		change.Value = s.From.WithKeyFirst(key)
	}
	if len(file.Storages) == 1 && !file.Storages[0].Settings[change.Name].Own {
		change.Storage = ""
	}
	return change
}

// isOnePair reports whether two key files open the same targets.
func isOnePair(a, b string) bool {
	first, err1 := encrypted.ReadKey(a)
	second, err2 := encrypted.ReadKey(b)
	return cmp.Or(err1, err2) == nil && first.ID() == second.ID()
}
