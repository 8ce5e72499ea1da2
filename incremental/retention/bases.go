package retention

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// A chain that begins with a patch needs the whole chain before it. A removal marks the newest entries first, so a
// crash leaves no patch without its base.

// findBases sets bases. An outlook reads no increment.
func (p *prune) findBases(ctx context.Context, c *catalog.Catalog) (err error) {
	if p.bases = catalog.BasesOf(c.Past); !p.skims {
		p.bases, err = c.Bases(ctx)
	}
	return err
}

func baseReason(of repository.Stamp) string { return "base of " + string(of) }

// chainOf returns the stamp by which a patch names the chain of some orphans. If the entry of their full backup is
// lost, only the next patch has that stamp.
func (p *prune) chainOf(o orphans) repository.Stamp {
	first := o.incs[0]
	if o.of != "" || first.Kind == history.Full {
		return cmp.Or(o.of, first.Stamp)
	}
	_, next := p.chainsAround(first.Entry.Name)
	if base := p.bases[next]; base != "" && base < first.Stamp {
		return base
	}
	return first.Stamp
}

func (p *prune) isStayingOrphan(chain repository.Stamp) bool {
	return slices.ContainsFunc(p.orphans, func(o orphans) bool { return o.stays != "" && p.chainOf(o) == chain })
}

// hasBase reports whether a patch that stays rests on a chain from one stamp up to, but not including, another. That
// chain need not have an entry.
func (p *prune) hasBase(from, to repository.Stamp) bool {
	for base := range p.needs {
		if from <= base && base < to {
			return true
		}
	}
	return false
}

// neededByOrphans retains the orphans on which others rest that stay, and returns what all of those need: a repair
// may make them usable again.
func (p *prune) neededByOrphans() catalog.Needs {
	needs := catalog.Needs{}
	for i, o := range slices.Backward(p.orphans) {
		chain := p.chainOf(o)
		if o.stays == "" && needs[chain] != "" {
			p.orphans[i].stays = baseReason(needs[chain])
		}
		if p.orphans[i].stays != "" {
			needs.Add(p.bases, chain)
		}
	}
	return needs
}

// deferBases leaves the bases of the abridged chains to the round that removes those.
func (p *prune) deferBases() {
	needs := catalog.Needs{}
	for _, c := range p.abridged {
		needs.Add(p.bases, c.Stamp)
	}
	for i, c := range p.chains {
		if needs[c.Stamp] != "" {
			p.keep[i] = len(c.Increments)
		}
	}
}

// addBases adds the chains on which one rests that stays.
func (s *spared) addBases(ctx context.Context, c *catalog.Catalog) error {
	bases, err := c.Bases(ctx)
	needs := catalog.Needs{}
	for _, chain := range slices.Backward(c.Stored) {
		if needs[chain.Stamp] != "" && chain.Stamp < s.before {
			s.add(ctx, chain)
		}
		if chain.Stamp >= s.before || s.stamps[chain.Stamp] {
			needs.Add(bases, chain.Stamp)
		}
	}
	return err
}
