package retire

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// stock is the recovery points of one or more copies.
type stock []*catalog.Catalog

func readCatalog(ctx context.Context, c *Copy) (*catalog.Catalog, error) {
	if c.Err != nil {
		return nil, c.Err
	}
	found, err := catalog.Open(ctx, c.Place)
	if err != nil {
		return nil, err
	}
	return found, found.Arrange(ctx, catalog.Options{Skim: true})
}

// remaining returns what the site has without a target, and a line for each copy that does not count.
func (s Site) remaining(ctx context.Context, without *Copy) (all stock, problems []string) {
	for _, c := range s.Copies {
		if c == without {
			continue
		}
		found, err := s.reliable(ctx, c)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s does not count as a copy: %s", c.Name(), fault.Line(err)))
			continue
		}
		all = append(all, found)
	}
	return all, problems
}

// of returns the catalog of a copy, or nil if that adds no chain to the stock.
func (s stock) of(c *Copy) *catalog.Catalog {
	for _, found := range s {
		if c.Err == nil && len(found.Chains) > 0 && found.Source().String() == c.Place.String() {
			return found
		}
	}
	return nil
}

// unconfigured returns a line for each target in a stock that only another job may still use.
func (s Site) unconfigured(in stock) (lines []string) {
	for _, c := range s.Copies[1:] {
		if s.IsConfigured && c.ConfiguredIn == "" && in.of(c) != nil {
			lines = append(lines, c.Name()+" counts as a copy, although it is not in the configuration: "+
				"retire it too before you erase it")
		}
	}
	return lines
}

// reliable returns the catalog of a copy that is in service, and is not known to be damaged.
func (s Site) reliable(ctx context.Context, c *Copy) (*catalog.Catalog, error) {
	found, err := readCatalog(ctx, c)
	if err != nil {
		return nil, err
	}
	if _, isShippedTo := s.hint(ctx, c); !isShippedTo && c != s.Copies[0] && len(found.Chains) > 0 {
		return nil, errors.New("it was retired, or this host has not shipped there yet")
	}
	record := finding.Open(ctx, "", c.Place)
	if f, isDamaged := record.Get(finding.DamagedRepository); isDamaged {
		return nil, fmt.Errorf("it needs a repair: %s", f.Problem)
	}
	return found, record.Err()
}

// hasEntry reports whether a copy can recover the increment of an entry, which is in the chain that begins with full.
func (s stock) hasEntry(ctx context.Context, full history.Name, entry history.Ref) bool {
	for _, c := range s {
		for _, chain := range c.Chains {
			if !reaches(chain, full, entry.Name) {
				continue
			}
			if c.Counted(chain) == 0 { // its two ends do not show a gap
				whole, err := c.Whole(ctx, chain)
				if err != nil || !reaches(whole, full, entry.Name) {
					continue
				}
			}
			there, err := c.Repo.Log().Read(ctx, entry.Name)
			isStale := slices.ContainsFunc(c.Past.Stale, func(i repository.Increment) bool {
				return i.Entry != nil && i.Entry.Name == entry.Name
			})
			if err == nil && there.Ref() == entry && !isStale {
				return true
			}
		}
	}
	return false
}

func reaches(chain repository.Chain, full, entry history.Name) bool {
	for _, inc := range slices.Backward(chain.Increments) {
		if inc.Entry != nil {
			return inc.Entry.Data.Chain == full && inc.Entry.Name.Compare(entry) >= 0
		}
	}
	return false
}

// has reports whether a copy can recover an increment of a chain. One that repozo wrote has no entry.
func (s stock) has(ctx context.Context, stamp repository.Stamp, inc repository.Increment) bool {
	if inc.Entry != nil {
		return s.hasEntry(ctx, inc.Entry.Data.Chain, inc.Entry.Ref())
	}
	isSame := func(other repository.Increment) bool {
		return other.Stamp == inc.Stamp && other.End == inc.End && other.MD5 == inc.MD5
	}
	for _, c := range s {
		for _, chain := range c.Chains {
			if chain.Stamp != stamp {
				continue
			}
			if whole, err := c.Whole(ctx, chain); err == nil && slices.ContainsFunc(whole.Increments, isSame) {
				return true
			}
		}
	}
	return false
}

// missing returns the chains of a catalog whose last recovery point is not in the stock.
func (s stock) missing(ctx context.Context, of *catalog.Catalog) (sole []Chain, _ error) {
	for _, chain := range slices.Concat(of.Chains, of.Stored) {
		if hasChain(sole, chain.Stamp) || s.has(ctx, chain.Stamp, chain.Last()) {
			continue
		}
		if s.has(ctx, chain.Stamp, chain.Increments[0]) {
			whole, err := of.Whole(ctx, chain)
			if err != nil {
				return nil, err
			}
			chain = whole
		}
		// A copy that can recover an increment has all earlier ones of its chain.
		first, _ := slices.BinarySearchFunc(chain.Increments, chain.Stamp,
			func(inc repository.Increment, stamp repository.Stamp) int {
				if s.has(ctx, stamp, inc) {
					return -1
				}
				return 1
			})
		if first < len(chain.Increments) {
			sole = append(sole, Chain{Chain: chain.Stamp, First: chain.Increments[first].Stamp.Time(),
				Last: chain.Last().Stamp.Time()})
		}
	}
	return sole, ctx.Err()
}

func hasChain(all []Chain, stamp repository.Stamp) bool {
	return slices.ContainsFunc(all, func(c Chain) bool { return c.Chain == stamp })
}

// missingByRecord is missing for a disk of which this host has only records. isKnown is false if nothing shows the
// chain of its last entry.
func (s stock) missingByRecord(ctx context.Context, disk auditstate.Away) (sole []Chain, isKnown bool) {
	for _, r := range disk.Chains {
		isKnown = isKnown || r.Last == disk.Head
		if !s.hasEntry(ctx, r.Chain, r.Last) {
			sole = append(sole, Chain{Chain: r.Stamp, First: r.Stamp.Time()})
		}
	}
	for _, c := range s {
		last, ok, _ := c.Repo.Log().NewestIncrement(ctx, disk.Head)
		isKnown = isKnown || ok && s.hasEntry(ctx, last.Data.Chain, last.Ref())
	}
	return sole, isKnown
}
