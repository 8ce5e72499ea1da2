package main

import (
	"bufio"
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/standby"
)

// openCopies opens the copies of the database besides the followed one.
func (o *promoteOptions) openCopies(ctx context.Context, from site.Address, log *slog.Logger) site.Copies {
	return o.DB.Fallbacks(ctx, app.ShortPatience).Besides(from).Open(o.BriefOpener(ctx, nil, log))
}

// promotionCopies converts the copies for package standby, and adds one if the targets are not known.
func (o *promoteOptions) promotionCopies(ctx context.Context, copies site.Copies) (all []standby.Copy) {
	for _, c := range copies {
		all = append(all, standby.Copy{Name: c.Name, Place: c.Place, Err: c.Err, IsOwn: c.Kind == site.Own})
	}
	if _, err := o.DB.Copies(ctx, site.Target); err != nil {
		all = append(all, standby.Copy{Name: "a configured target", Err: err})
	}
	return all
}

// promoteOrAsk promotes. At a terminal, a person decides whether to do without a repository that cannot be read.
func (o *promoteOptions) promoteOrAsk(ctx context.Context, p standby.PromoteOptions, from site.Address,
	copies site.Copies, out *ui.Console) (standby.PromoteResult, error) {
	res, refusal := promote(ctx, p, from, copies)
	isAttended := !o.DryRun && !out.JSON && ui.IsTerminal(os.Stdin) && ui.IsTerminal(out.Stdout)
	if !errors.Is(refusal, standby.ErrUnreadable) || !isAttended {
		return res, refusal
	}

	w := out.ResultWriter()
	plain.Fprintf(w, "%v\n", refusal)
	answer, err := ui.ReadLine(ctx, bufio.NewReader(os.Stdin), w,
		"Promote without them? No other host may be the master, and this cannot be undone. [y/N]", "")
	if ctx.Err() != nil {
		return res, ctx.Err()
	}
	if err != nil || !slices.Contains([]string{"y", "yes"}, strings.ToLower(answer)) {
		return res, refusal
	}

	p.MustRead, p.OutageLimit = false, time.Second
	return promote(ctx, p, from, copies)
}
