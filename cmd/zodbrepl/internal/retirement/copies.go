package retirement

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport"
)

// isKnownAlias reports whether two addresses are known to be one copy. A directory that does not answer is known only
// by its own spelling: it must be possible to retire a dead mount.
func isKnownAlias(a, b site.Address) bool {
	isAlias, _ := a.IsAlias(b)
	return isAlias
}

// isShortFor reports whether an address leaves out parts of a URL, or the subdirectory of this database.
func (o Options) isShortFor(typed, full site.Address) bool {
	if typed.Abbreviates(full) {
		return true
	}
	below := typed.Below(o.Storage)
	return typed.Name != "" && o.Storage != "" && (isKnownAlias(below, full) || below.Abbreviates(full))
}

// copies returns the addresses of each copy, the repository first. A copy must not stand in for itself under another
// address.
func (o Options) copies(ctx context.Context, typed site.Address, now time.Time) (copies [][]site.Address) {
	configured, _ := o.DB.Owner().Copies(ctx, site.Target) // backup and check report the error
	named := append(o.DB.Written(), configured...).Addresses()
	fallbacks := o.DB.Fallbacks(ctx, app.ShortPatience).Addresses()
	others := slices.Concat(fallbacks, o.remembered(ctx, now), o.noted(ctx, typed))
	for _, a := range slices.Concat(named, others) {
		i := slices.IndexFunc(copies, func(aliases []site.Address) bool {
			isFormerURL := !slices.ContainsFunc(named, a.Is) && auditstate.IsSameCopy(a.Name, aliases[0].Name)
			return isFormerURL || slices.ContainsFunc(aliases, a.Is) || isKnownAlias(aliases[0], a)
		})
		if i < 0 {
			copies = append(copies, []site.Address{a})
		} else if !slices.ContainsFunc(copies[i], a.Is) {
			copies[i] = append(copies[i], a)
		}
	}
	return copies
}

// remembered returns the targets of which the repository has records.
func (o Options) remembered(ctx context.Context, now time.Time) []site.Address {
	repo := backend.Dir(o.DB.Repository.Local())
	return askDirectory(ctx, repo, func() []site.Address {
		shipped, _ := o.DB.Copies(ctx, site.Remembered)
		return append(shipped.Addresses(), site.ParseAll(retire.Awaited(ctx, repo, now))...)
	})
}

// noted returns a directory and its source, if a shipment has noted the repository there.
func (o Options) noted(ctx context.Context, typed site.Address) []site.Address {
	dir := backend.Dir(typed.Local())
	return askDirectory(ctx, dir, func() []site.Address {
		note, _ := hints.ReadSource(ctx, dir)
		if source := site.Parse(note.Repository); isKnownAlias(source, o.DB.Repository) {
			return []site.Address{typed, source}
		}
		return nil
	})
}

// askDirectory returns nothing for a directory that is "" or unresponsive. The survey reports the latter.
func askDirectory(ctx context.Context, dir backend.Dir, read func() []site.Address) []site.Address {
	if dir == "" {
		return nil
	}
	limit := timeout.Limit{Where: dir, After: app.ShortPatience}
	found, _ := timeout.Get(ctx, limit, func() ([]site.Address, error) { return read(), nil }, nil)
	return found
}

// policyOf returns the policy of a copy that follows others, of which the repository is the first. A target that is no
// longer configured has the policy of the URL of its last shipment. If that is not known, it retains all chains.
func (o Options) policyOf(ctx context.Context, where site.Address, others []*retire.Copy,
	c *retire.Copy) placement.Policy {
	kind := site.Target
	if len(others) == 0 {
		kind = site.Own
	}
	policy := o.DB.CopyAt(kind, where).Policies().OfShip
	typed, _ := transport.KeepOf(where.String())
	if len(others) == 0 || c.ConfiguredIn != "" || typed != (retention.Keep{}) {
		return policy
	}
	if others[0].Err != nil || others[0].Dir == "" {
		return nil
	}

	options := hints.OfTarget(ctx, backend.Dir(others[0].Dir), where.Name).Keep
	if options.IsKnown && options.Query == "" {
		return policy
	}
	keep, err := transport.KeepOf("file:///target?" + options.Query)
	if !options.IsKnown || err != nil {
		return nil
	}
	return keep.Retains
}

func (o Options) openCopy(ctx context.Context, aliases []site.Address) *retire.Copy {
	where := aliases[0]
	c := &retire.Copy{Address: site.Absolute(where.String()), Dir: where.Local()}
	c.Place, c.Err = o.Open(where)

	owner := o.DB.Owner()
	configured, _ := owner.Copies(ctx, site.Target) // backup and check report the error
	for _, a := range aliases {
		c.Names = append(c.Names, a.Name)
		if slices.ContainsFunc(o.DB.Site.Environment.Targets, a.Is) {
			c.ConfiguredIn = "ZODBREPL_TARGETS"
		} else if slices.ContainsFunc(configured.Addresses(), a.Is) {
			c.ConfiguredIn = "the targets of " + owner.Configured.Name + " in " +
				cmp.Or(o.ConfigPath, app.DefaultConfig)
		}
	}
	return c
}
