package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/codec"
	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/units"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// The values that an option parses, and a command then refuses. They are errors of config check, but not of reading
// the file: a wrong setting of watch must not stop the backups.

// usable returns an error if a command would refuse the values, which are valid for the option.
func (s setting) usable(values []string) (err error) {
	if len(values) == 0 {
		return nil
	}
	value := values[0]
	switch s.name {
	case "targets":
		return checkTargets(site.ParseAll(values))
	case "master-address":
		return node.CheckAddresses("require-address", values)
	case "repository":
		if strings.Contains(value, "://") {
			return transport.CheckTarget(value)
		}
	case "data", "http-users", "tls-cert", "tls-key", "zeo-cert", "zeo-key", "key":
		if strings.HasSuffix(value, "/") {
			_, err = cleanFile(value)
		}
	case "http", "serve-http", "zeo":
		if s.name != "zeo" || !strings.Contains(value, "/") {
			c, option := s.firstCommand()
			_, err = tcpAddress(c.name, option, value)
		}
	case "jobs", "parallel", "level", "full-above":
		least := map[string]int{"jobs": 1, "parallel": 1}[s.name]
		if n, _ := units.ParsePercent(value); n < least {
			return fmt.Errorf("%q is not valid: give %d or more", value, least)
		}
	case "interval", "refresh", "max-lag", "increment-every":
		if d, _ := units.ParseDuration(value); d <= 0 {
			return fmt.Errorf("%q is not valid: give a time greater than 0", value)
		}
	case "increment-size":
		if n, _ := units.ParseBytes(value); n > live.MaxSize {
			return fmt.Errorf("%q is not valid: give at most %s", value, units.Bytes(live.MaxSize))
		}
	case "ssh-command":
		if strings.TrimSpace(value) == "" {
			return errors.New("the command is empty")
		}
	}
	return err
}

// conflict returns a setting that a command would refuse because of the others of its database, and the reason.
func conflict(s config.Storage) (name string, err error) {
	for _, group := range [][]string{{"tls-cert", "tls-key"}, {"zeo-cert", "zeo-key", "zeo-clients"}} {
		for i, name := range group {
			if other := group[(i+1)%len(group)]; first(s, name) != "" && first(s, other) == "" {
				return name, fmt.Errorf("it needs %s", other)
			}
		}
	}
	if isOn(s, "blob-link") && first(s, "blobs") == "" && !isOn(s, "no-blobs") && first(s, "repository") != "" {
		return "blob-link", errors.New("it needs blobs")
	}
	// Without a codec, the repository determines it. The default has the most levels.
	level, _ := strconv.ParseInt(first(s, "level"), 0, 0)
	if c, err := codec.ByName(strings.ToLower(first(s, "codec"))); err == nil {
		if err := codec.CheckLevel(c, int(level)); err != nil {
			return "level", err
		}
	}
	http, err := tcpAddress("watch", "http", first(s, "http"))
	if err != nil || first(s, "from") == "" { // the rest is about the HTTP server of watch
		return "", nil
	}
	if zeo, err := tcpAddress("watch", "zeo", first(s, "zeo")); err == nil && overlap(http, zeo) {
		return "zeo", errors.New("http has the same port")
	}
	duration := func(name string, usual time.Duration) time.Duration {
		d, _ := units.ParseDuration(first(s, name))
		return cmp.Or(d, usual)
	}
	if duration("max-lag", monitor.DefaultMaxLag) <= duration("interval", standby.DefaultInterval) {
		return "http", errors.New("max-lag must be longer than interval, or the standby would report unhealthy")
	}
	return "", nil
}

// checkUsable returns an error if a command would refuse the settings of a database.
func (e effective) checkUsable() error {
	trials := map[*command]*values{}
	for _, s := range settings {
		if v, ok := e.variables[s.name]; ok {
			if err := cmp.Or(s.validate(trials, v.values), s.usable(v.values)); err != nil {
				return v.invalid(err)
			}
		}
	}
	for _, storage := range e.Storages {
		for _, s := range settings {
			if err := s.usable(storage.Settings[s.name].Values); err != nil {
				return withExample(misplaced(e.Path, s, storage.Settings[s.name], err))
			}
		}
		if name, err := conflict(storage); err != nil {
			err = fault.New(nil, "in the database %s", storage.Name).Because(err)
			if v, ok := e.variables[name]; ok {
				return v.invalid(err)
			}
			return withExample(misplaced(e.Path, setting{name: name}, storage.Settings[name], err))
		}
	}
	return nil
}

func isOn(s config.Storage, name string) bool {
	on, _ := units.ParseSwitch(first(s, name))
	return on
}
