package promotion

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// Options describe the promotion of a database.
type Options struct {
	DB      site.Database // its Repository is the own one of a master that takes its role back, or none
	Connect transport.Options
	// Promote has the limits and switches. Run sets Data, Repository, Source, Backups and Copies, and completes
	// QueueSize from zeo.conf.
	Promote standby.PromoteOptions
	// Confirm asks a person whether to promote without the copies that cannot be read; nil: that is refused.
	Confirm func(ctx context.Context, refusal error) bool
}

// Run promotes the node. The result has no Epoch if the node is not promoted.
func Run(ctx context.Context, o Options) (none standby.PromoteResult, err error) {
	p := o.Promote
	from, _, err := o.DB.Followed()
	if err != nil {
		return none, err
	}
	if from.Name == "" {
		p.NoDrain = false // there is nothing to drain
	} else {
		place, err := o.openFollowed(ctx, from)
		if err != nil {
			return none, err
		}
		defer place.Close()
		p.Source = place
	}

	if p.Data, err = filepath.Abs(o.DB.Data); err != nil {
		return none, err
	}
	p.QueueSize = clientcache.QueueSize(p.Data, p.QueueSize)
	if o.DB.Repository.Name != "" {
		if p.Repository, err = app.LocalRepository(o.DB.Repository); err != nil {
			return none, err
		}
	}

	briefly := o.Connect
	briefly.Timeout = app.ShortPatience
	if own := o.DB.Configured.Repository; own.Name != "" {
		place, err := transport.Open(own.String(), briefly)
		if err != nil {
			return none, err
		}
		defer place.Close()
		p.Backups = place
	}
	copies := o.DB.Fallbacks(ctx, app.ShortPatience).Besides(from).Open(site.With(briefly))
	defer copies.Close()
	p.Copies = o.otherCopies(ctx, copies)

	return o.promoteOrAsk(ctx, p, from, copies)
}

// openFollowed opens the followed repository. Only a promotion that needs its transactions waits long for a response.
func (o Options) openFollowed(ctx context.Context, from site.Address) (backend.Place, error) {
	p := o.Promote
	to := o.Connect
	to.Timeout = app.ShortPatience
	if st, _, _ := node.ReadState(ctx, o.DB.Data); st.Role == node.Standby && !p.NoDrain && !p.DryRun {
		to.Timeout = cmp.Or(p.DrainLimit, standby.DefaultDrainLimit)
	}
	to.Timeout = cmp.Or(p.OutageLimit, to.Timeout)
	return transport.Open(from.String(), to)
}

// otherCopies converts the copies for package standby, and adds one if the targets are not known.
func (o Options) otherCopies(ctx context.Context, copies site.Copies) (all []standby.Copy) {
	for _, c := range copies {
		all = append(all, standby.Copy{Name: c.Name, Place: c.Place, Err: c.Err, IsOwn: c.Kind == site.Own})
	}
	if _, err := o.DB.Copies(ctx, site.Target); err != nil {
		all = append(all, standby.Copy{Name: "a configured target", Err: err})
	}
	return all
}

// promoteOrAsk promotes, and again without the copies that cannot be read if a person confirms that.
func (o Options) promoteOrAsk(ctx context.Context, p standby.PromoteOptions, from site.Address, copies site.Copies) (
	standby.PromoteResult, error) {
	res, refusal := promote(ctx, p, from, copies)
	if !errors.Is(refusal, standby.ErrUnreadable) || o.Confirm == nil {
		return res, refusal
	}

	isConfirmed := o.Confirm(ctx, refusal)
	if ctx.Err() != nil {
		return res, ctx.Err()
	}
	if !isConfirmed {
		return res, refusal
	}

	p.MustRead = false
	p.OutageLimit = time.Second
	return promote(ctx, p, from, copies)
}
