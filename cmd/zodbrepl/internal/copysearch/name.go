package copysearch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// knownNames are the names of some copies of a repository. A name that one of them has dropped is dropped.
type knownNames struct {
	all     []repository.NamedMoment
	dropped []string
}

// add reads the names of a copy. Unless lineage is "", it leaves out those of another database.
func (k *knownNames) add(ctx context.Context, src backend.Source, lineage string) error {
	if _, err := src.List(ctx, ""); err != nil { // a missing directory is not one without names
		return err
	}
	ids, err := repository.ListNames(ctx, src)
	if err != nil {
		return err
	}
	names, err := repository.ReadNames(ctx, src)
	k.dropped = append(k.dropped, ids.Dropped...)
	k.all = slices.DeleteFunc(append(k.all, names...), func(m repository.NamedMoment) bool {
		return slices.Contains(k.dropped, m.ID) || lineage != "" && m.Lineage != lineage
	})
	return err
}

// FindName returns the last transaction of the named moment that an option, such as "--since", has as its value.
func FindName(ctx context.Context, c *app.Common, option, name string, log *slog.Logger) (filestorage.TID, error) {
	s, err := newSearch(ctx, c, log)
	if err != nil {
		return 0, err
	}
	defer s.own.Close()
	return s.findName(ctx, option, name)
}

// findName is FindName. It reads the other copies only if the repository does not have the name.
func (s *search) findName(ctx context.Context, option, name string) (filestorage.TID, error) {
	var known knownNames
	unread := known.add(ctx, s.own, "")
	found := repository.FindNames(known.all, name)
	if found == nil && s.copies != nil {
		own, _ := catalog.Locate(ctx, s.own, catalog.Moment{}) // for the lineage, if it has one
		for _, c := range s.copies {
			_ = s.ask(ctx, c, func(p backend.Place) error { return known.add(ctx, p, own.Lineage) }) // c has it
		}
		found = repository.FindNames(known.all, name)
	}
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if found == nil {
		return 0, s.noSuchName(option, name, known, unread)
	}
	if unread != nil {
		s.log.Warn("not all names of the repository can be read", "repository", s.own, "err", unread)
	}
	var texts, values []string
	for _, m := range found {
		if !slices.Contains(values, option+" "+m.TID.String()) {
			texts = append(texts, fmt.Sprintf("%s by %s", catalog.MomentAt(m.TID), m.Host))
			values = append(values, option+" "+m.TID.String())
		}
	}
	if len(values) > 1 {
		return 0, fault.New(fault.Usage, "the name %q was given to %s", name, strings.Join(texts, ", and to ")).
			Remedy("give one of them: %s", strings.Join(values, " or "))
	}
	return found[0].TID, nil
}

// noSuchName returns an error of kind Gap if every copy was read. Otherwise the name may exist.
func (s *search) noSuchName(option, name string, known knownNames, unread error) error {
	var unknown []error
	if unread != nil {
		unknown = append(unknown, fmt.Errorf("%s: %w", s.own, unread))
	}
	asked := []string{s.own.String()}
	for _, c := range s.copies {
		if asked = append(asked, c.String()); c.unknown != nil {
			unknown = append(unknown, fmt.Errorf("%s: %w", c, c.unknown))
		}
	}
	next := fault.Stepf("list the names: %s", fault.Run("list"))
	var names []string
	for _, m := range known.all {
		names = append(names, m.Name)
	}
	if like := config.Closest(name, names); like != "" {
		next = fault.Stepf("did you mean %s %s?\notherwise %s", option, fault.Quote("name:"+like), next)
	}
	if unknown != nil {
		return fault.New(nil, "it is not known whether a recovery point has the name %q", name).
			Because(errors.Join(unknown...)).Keeping("nothing was written").
			Remedy("make every copy readable, and run the command again\n%s", next)
	}
	return fault.New(fault.Gap, "no recovery point has the name %q in %s", name, strings.Join(asked, " or ")).
		Keeping("nothing was written").Remedy("%s", next)
}
