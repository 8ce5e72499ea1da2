package main

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
	"zodbrepl/transport/ssh"
)

// preflight runs check --preflight for one database.
func preflight(ctx context.Context, o *nodeOptions, log *slog.Logger) (render.Checked, error) {
	result := render.Checked{Storage: o.Storage}
	if o.Data == "" {
		return result, fault.New(fault.Usage, "check --preflight: --data is required").
			Remedy("give the Data.fs that this host has, or will have as a standby")
	}
	limits, err := o.limits(time.Now())
	if err != nil {
		return result, err
	}
	to, err := o.Connect(log)
	if err != nil {
		return result, err
	}
	to.Timeout, to.WriteTimeout = app.ShortPatience, app.ShortPatience
	to.SSH.Timing = ssh.Timing{Handshake: app.ShortPatience, Stall: app.ShortPatience}
	data, err := filepath.Abs(o.Data)
	if err != nil {
		return result, err
	}
	p := monitor.PreflightOptions{Data: data, Blobs: o.Blobs, Repository: o.DB.Repository.Name, From: o.DB.From.Name,
		Free: limits.Free, Limit: 2 * app.ShortPatience}
	for _, target := range o.DB.Targets {
		p.Targets = append(p.Targets, target.Name)
	}
	from, st, _ := o.DB.Followed() // Preflight reports the error
	isMaster := st.Role != node.Standby && o.Repository != "" && app.IsPresent(data)
	given := append(slices.Clone(o.DB.Targets), o.DB.From, o.DB.Repository)
	if !isMaster { // it reads with its own key, also what is a target
		given = slices.Insert(given, 0, from)
	}
	p.Name = transport.TargetName
	var mu sync.Mutex
	var places []backend.Place
	var overlaps []catalog.Overlap // of the directories
	p.Open = func(where string) (backend.Place, string, error) {
		to := to
		to.MayBegin = isMaster && slices.Contains(p.Targets, where)
		a := site.Parse(where).Among(given...)
		place, err := transport.Open(a.String(), to)
		if err == nil {
			mu.Lock()
			places = append(places, place)
			mu.Unlock()
		}
		if err == nil && a.Local() != "" {
			jobs := catalog.WatchLog(ctx, place)
			mu.Lock()
			overlaps = append(overlaps, jobs)
			mu.Unlock()
		}
		if err == nil && to.MayBegin {
			err = encrypted.RefuseStray(ctx, place, a.String())
		}
		if err == nil && to.MayBegin && a.Key == "" {
			err = ifUnused(ctx, place, o.RefusePlainText(a)(a.String()))
		}
		return place, a.Local(), err
	}
	var takeOver atomic.Bool
	p.Shares = func(ctx context.Context, where string) (bool, error) {
		shares, err := transport.Shares(ctx, asPromoted(ctx, st, transport.ContinueOptions{Data: data, Connect: to,
			Repository: backend.Dir(p.Repository)}), where)
		takeOver.CompareAndSwap(false, errors.Is(err, continuity.ErrOtherMaster))
		return shares, err
	}
	p.Known = slices.Concat(configFindings(ctx, &o.Common), tryNotifications(ctx, &o.Common),
		execFindings(ctx, &o.Common), clientCacheFindings(ctx, &o.Common), zeoConfFindings(ctx, &o.Common))
	for range 1 + catalog.MaxRestarts { // a job may change a log between two reads of it
		takeOver.Store(false)
		result.Verdict = monitor.Preflight(ctx, p)
		mu.Lock()
		watched := overlaps
		overlaps = nil
		mu.Unlock()
		if result.Level == triage.OK || !hasOverlap(ctx, watched) {
			break
		}
	}
	result.TakeOver = takeOver.Load()
	result.MapCommands(o.Advisor().Complete)
	mu.Lock()
	defer mu.Unlock()
	for _, place := range places {
		place.Close()
	}
	return result, nil
}

func hasOverlap(ctx context.Context, overlaps []catalog.Overlap) bool {
	has, _ := timeout.Get(ctx, app.Briefly("the logs"), func() (bool, error) {
		return slices.ContainsFunc(overlaps, func(o catalog.Overlap) bool { return o.HasHappened(ctx) }), nil
	}, nil)
	return has
}

// configFindings returns what config check warns of for the database of the command.
func configFindings(ctx context.Context, c *app.Common) (found []monitor.Finding) {
	if c.File == nil {
		return nil
	}
	for _, o := range c.File.Oddities(ctx) {
		if o.Storage == c.Storage && !o.Missing { // what is missing is found where it is needed
			found = append(found, monitor.Finding{Level: triage.Warning, Text: c.File.Path + ": " + o.Text})
		}
	}
	return found
}

// ifUnused returns a refusal, which may be nil, only for a target that has no log.
func ifUnused(ctx context.Context, target backend.Place, refusal error) error {
	if refusal == nil {
		return nil
	}
	log := repository.ReadLog(target).Sight(ctx, history.Line{}, history.Hint{})
	if log.Err != nil || len(log.Epochs) > 0 { // the preflight reports the error
		return nil
	}
	return refusal
}
