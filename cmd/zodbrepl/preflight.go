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

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/origin"
	"zodbrepl/internal/straykey"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/ssh"
)

// preflight runs check --preflight for one database.
func preflight(ctx context.Context, o *nodeOptions, log *slog.Logger) (checked, error) {
	result := checked{Storage: o.storage}
	if o.data == "" {
		return result, fault.New(fault.Usage, "check --preflight: --data is required").
			Remedy("give the Data.fs that this host has, or will have as a standby")
	}
	limits, err := o.limits(time.Now())
	if err != nil {
		return result, err
	}
	to, err := o.connect(log)
	if err != nil {
		return result, err
	}
	to.Timeout, to.WriteTimeout = shortPatience, shortPatience
	to.SSH.Timing = ssh.Timing{Handshake: shortPatience, Stall: shortPatience}
	data, err := filepath.Abs(o.data)
	if err != nil {
		return result, err
	}
	p := monitor.PreflightOptions{Data: data, Blobs: o.blobs, Repository: o.db.Repository.Name, From: o.db.From.Name,
		Free: limits.Free, Limit: 2 * shortPatience}
	for _, target := range o.db.Targets {
		p.Targets = append(p.Targets, target.Name)
	}
	from, st, _ := o.db.Followed() // Preflight reports the error
	isMaster := st.Role != node.Standby && o.repository != "" && isPresent(data)
	given := append(slices.Clone(o.db.Targets), o.db.From, o.db.Repository)
	if !isMaster { // it reads with its own key, also what is a target
		given = slices.Insert(given, 0, from)
	}
	p.Name = transport.TargetName
	var mu sync.Mutex
	var places []backend.Place
	p.Open = func(where string) (backend.Place, string, error) {
		to := to
		to.MayBegin = isMaster && slices.Contains(p.Targets, where)
		a := site.Parse(where).Among(given...)
		place, err := transport.OpenWith(a.String(), to)
		if err == nil {
			mu.Lock()
			places = append(places, place)
			mu.Unlock()
		}
		if err == nil && to.MayBegin {
			err = straykey.RefuseNew(ctx, place, a.String())
		}
		return place, a.Local(), err
	}
	var takeOver atomic.Bool
	p.Shares = func(ctx context.Context, where string) (bool, error) {
		shares, err := transport.Shares(ctx, asPromoted(st, transport.ContinueOptions{Data: data, Connect: to,
			Repository: backend.Dir(p.Repository)}), where)
		takeOver.CompareAndSwap(false, errors.Is(err, origin.ErrOtherMaster))
		return shares, err
	}
	p.Known = append(configFindings(ctx, &o.common), tryNotifications(ctx, &o.common)...)
	result.Verdict = monitor.Preflight(ctx, p)
	result.TakeOver = takeOver.Load() && result.Level >= monitor.Critical
	result.MapCommands(o.advisor().complete)
	mu.Lock()
	defer mu.Unlock()
	for _, place := range places {
		place.Close()
	}
	return result, nil
}

// configFindings returns what config check warns of for the database of the command.
func configFindings(ctx context.Context, c *common) (found []monitor.Finding) {
	if c.file == nil {
		return nil
	}
	for _, o := range c.file.oddities(ctx) {
		if o.storage == c.storage && !o.missing { // what is missing is found where it is needed
			found = append(found, monitor.Finding{Level: monitor.Warning, Text: c.file.path + ": " + o.text})
		}
	}
	return found
}
