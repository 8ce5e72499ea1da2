package main

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/transport/encrypted"
)

// hasSpareKey reports whether the command line has a key that the repository of the command does not need. People take
// the success of drill and verify for a proof of that key, so these must try it on a target.
func hasSpareKey(c *app.Common) bool {
	return c.IsKeyTyped && site.IsKey(c.Key) && c.DB.Repository.Key == ""
}

// isKeyOfAnother reports whether a spare key can only be meant for another configured database.
func isKeyOfAnother(ctx context.Context, db site.Database) bool {
	return db.IsPlainBesideEncrypted() && len(db.EncryptedTargets(ctx)) == 0
}

// targetOfKey returns the first target of the database that has backups which are encrypted with the key of the
// command line. The error is of kind Usage if every target is known to refuse the key.
func targetOfKey(ctx context.Context, c *app.Common, out *ui.Console) (found site.Address, err error) {
	var refusal, unknown error
	for _, target := range c.DB.EncryptedTargets(ctx) {
		err := tryKey(ctx, c, target, out)
		switch {
		case err == nil:
			return target, nil
		case errors.Is(err, fault.Usage):
			refusal = cmp.Or(refusal, err)
		default:
			unknown = cmp.Or(unknown, err)
		}
	}

	if why := cmp.Or(unknown, refusal); why != nil {
		return found, fault.New(nil, "%s: --key %s", c.Command, c.Key).Because(why)
	}
	return found, fault.New(fault.Usage, "%s: --key %s cannot be tried: %s is not encrypted, and has no "+
		"encrypted target", c.Command, c.Key, c.DB.Repository).
		Remedy("give the encrypted target with -r\notherwise omit --key")
}

// tryKey returns nil if a target has backups, and accepts the key in its address.
func tryKey(ctx context.Context, c *app.Common, target site.Address, out *ui.Console) error {
	place, err := c.Open(target.String(), out.Logger())
	if err != nil {
		return err
	}
	defer place.Close()

	entries, err := place.List(ctx, "")
	if err != nil {
		return err
	}
	if !examination.HasStamp(entries) { // it would accept any key
		return fault.New(nil, "%s has no backup on which to try the key", target.Name).
			Remedy("repeat the command after the first backup has reached that target")
	}
	return nil
}

// chooseCopy makes a drill use a spare key: it reads the target of that key instead of the plain repository. If -r
// asks for that repository, the key must still open a target. A writer.key only gets a warning: a script may give it
// to every command on a master.
func (o *drillOptions) chooseCopy(ctx context.Context, out *ui.Console) error {
	if !hasSpareKey(&o.Common) {
		return nil
	}
	if isKeyOfAnother(ctx, o.DB) {
		out.Logger().Warn("the key is not used for this database, which has no encrypted target")
		return nil
	}
	if key, err := encrypted.ReadKey(o.Key); err == nil && !key.CanRecover() {
		out.Logger().Warn("the key is not used: a writer.key cannot decrypt, so the drill reads no target",
			"repository", o.DB.Repository, "next", "to drill a target, give its recovery.key; otherwise omit --key")
		return nil
	}

	target, err := targetOfKey(ctx, &o.Common, out)
	switch {
	case err != nil:
		return err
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
	if !hasSpareKey(&o.Common) || isKeyOfAnother(ctx, o.DB) {
		return nil
	}

	_, err := targetOfKey(ctx, &o.Common, out)
	if err != nil && !errors.Is(err, fault.Usage) && ctx.Err() == nil {
		out.Logger().Warn("the key could not be tried", "err", err)
		return nil
	}
	return err
}
