package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/origin"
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
	given := map[string]string{} // by the names that all spellings of a place have in common
	name := func(where string) string {
		if where == "" {
			return ""
		}
		given[transport.TargetName(where)] = where
		return transport.TargetName(where)
	}
	p := monitor.PreflightOptions{Data: data, Blobs: o.blobs, Repository: name(o.repository),
		From: name(o.from), Free: limits.Free, Limit: 2 * shortPatience}
	for _, target := range o.targets {
		p.Targets = append(p.Targets, name(target))
	}
	st, _, _ := node.ReadState(data) // Preflight reports the error
	isMaster := st.Role != node.Standby && o.repository != "" && isPresent(data)
	if !isMaster { // it reads with its own key, also what is a target
		name(cmp.Or(o.from, o.rekeyed(st.Source)))
	}
	p.Name = transport.TargetName
	var mu sync.Mutex
	var places []backend.Place
	p.Open = func(where string) (backend.Place, string, error) {
		to := to
		to.MayBegin = isMaster && slices.Contains(p.Targets, where)
		if as, ok := given[where]; ok {
			where = as
		}
		place, err := transport.OpenWith(where, to)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			places = append(places, place)
		}
		return place, transport.LocalDir(where), err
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
