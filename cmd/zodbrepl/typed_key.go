package main

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// hasSpareKey reports whether the command line has a key that the repository of the command does not need. People take
// the success of drill and verify for a proof of that key, so these must try it on a target.
func hasSpareKey(c *app.Common) bool {
	return c.IsKeyTyped && site.IsKey(c.Key) && c.DB.Repository.Key == ""
}

// targetOfKey returns the first target of the database that has backups which are encrypted with the key of the
// command line. The error is of kind Usage if every target is known to refuse the key.
func targetOfKey(ctx context.Context, c *app.Common, out *ui.Console) (found site.Address, isSealed bool, err error) {
	var refusal, unknown error
	for _, target := range c.DB.EncryptedTargets(ctx) {
		isSealed, err := tryKey(ctx, c, target, out)
		switch {
		case err == nil:
			return target, isSealed, nil
		case errors.Is(err, fault.Usage):
			refusal = cmp.Or(refusal, err)
		default:
			unknown = cmp.Or(unknown, err)
		}
	}

	if why := cmp.Or(unknown, refusal); why != nil {
		return found, false, fault.New(nil, "%s: --key %s", c.Command, c.Key).Because(why)
	}
	return found, false, fault.New(fault.Usage, "%s: --key %s cannot be tried: %s is not encrypted, and has no "+
		"encrypted target", c.Command, c.Key, c.DB.Repository).
		Remedy("give the encrypted target with -r\notherwise omit --key")
}

// tryKey returns nil if a target has backups, and accepts the key in its address. isSealed: that is a writer.key.
func tryKey(ctx context.Context, c *app.Common, target site.Address, out *ui.Console) (isSealed bool, err error) {
	place, err := c.Open(target.String(), out.Logger())
	if err != nil {
		return false, err
	}
	defer place.Close()

	entries, err := place.List(ctx, "")
	if err != nil {
		return false, err
	}
	if !hasStamp(entries) { // it would accept any key
		return false, fault.New(nil, "%s has no backup on which to try the key", target.Name).
			Remedy("repeat the command after the first backup has reached that target")
	}
	return backend.RequireUnsealed(place) != nil, nil
}

// chooseCopy makes a drill use a spare key: it reads the target of that key instead of the plain repository. If -r
// asks for that repository, the key must still open a target.
func (o *drillOptions) chooseCopy(ctx context.Context, out *ui.Console) error {
	if !hasSpareKey(&o.Common) {
		return nil
	}
	if out.Storage != "" && o.DB.IsPlainBesideEncrypted() {
		out.Logger().Warn("the key is not used for this database, which has no encrypted target")
		return nil
	}

	target, isSealed, err := targetOfKey(ctx, &o.Common, out)
	switch {
	case err != nil:
		return err
	case isSealed:
		return new(backend.SealedError).Of(target.Name)
	case o.IsRepositoryTyped:
		where := plain.WithoutPassword(target.WithoutKey().String())
		out.Logger().Warn("the key opens a target, but the drill reads a repository that is not encrypted",
			"repository", o.DB.Repository, "next", "to recover with the key, give -r "+fault.Quote(where))
		return nil
	}
	o.DB.Repository, o.Repository, o.IsRepositoryTyped = target, target.String(), true
	return nil
}

// checkSpareKey returns an error if the targets refuse a spare key. As for the rest of a verification, a target that
// cannot be read does not change the exit code.
func (o *verifyOptions) checkSpareKey(ctx context.Context, out *ui.Console) error {
	if !hasSpareKey(&o.Common) || out.Storage != "" && o.DB.IsPlainBesideEncrypted() {
		return nil
	}

	_, _, err := targetOfKey(ctx, &o.Common, out)
	if err != nil && !errors.Is(err, fault.Usage) && ctx.Err() == nil {
		out.Logger().Warn("the key could not be tried", "err", err)
		return nil
	}
	return err
}
