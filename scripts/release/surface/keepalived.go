package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"zodbrepl/fixtures"
)

// keepalivedDefaults is /etc/default/zodbrepl for a master. Each command leaves a file instead of starting a service.
const keepalivedDefaults = `ZODBREPL_DATA=Data.fs ZODBREPL_FROM=from ZODBREPL_RUN=run
ZODBREPL_ZEO_START='touch started' ZODBREPL_ZEO_STOP='touch stopped'
ZODBREPL_BACKUP_START=true ZODBREPL_BACKUP_STOP=true ZODBREPL_WATCH_START=true ZODBREPL_LAST_BACKUP=true
`

// keepalivedWithoutDatabase runs the scripts with the arguments of the first release. Stand-ins for systemctl and
// logger keep them away from this host's services.
func (e *extractor) keepalivedWithoutDatabase(ctx context.Context) error {
	site := *e
	site.dir = filepath.Join(e.dir, "keepalived")
	if err := os.MkdirAll(filepath.Join(site.dir, "from"), 0o700); err != nil {
		return err
	}
	for name, content := range map[string]string{"defaults": keepalivedDefaults, "Data.fs": string(fixtures.Plain()),
		"systemctl": "#!/bin/sh\nexit 1\n", "logger": "#!/bin/sh\n"} {
		if err := os.WriteFile(filepath.Join(site.dir, name), []byte(content), 0o700); err != nil {
			return err
		}
	}
	scripts, err := filepath.Abs(filepath.Join(e.tree, "scripts/keepalived"))
	if err == nil {
		_, err = site.run(ctx, "backup", "-f", "Data.fs", "-r", "from")
	}
	if err != nil {
		return err
	}
	succeeds := func(line string) bool {
		words := strings.Fields(line)
		words[0] = filepath.Join(scripts, words[0])
		cmd := exec.CommandContext(ctx, "/bin/sh", words...)
		cmd.Dir, cmd.Env = site.dir, []string{"PATH=" + site.dir + ":" + os.Getenv("PATH"), "ZODBREPL_CONFIG=",
			"ZODBREPL_DEFAULTS=./defaults", "ZODBREPL_BINARY=" + e.binary}
		return cmd.Run() == nil
	}
	if succeeds("check.sh") {
		e.add("keepalived check.sh arguments", "0 required")
	}
	for state, trace := range map[string]string{"MASTER": "started", "BACKUP": "stopped", "FAULT": "stopped",
		"STOP": "stopped"} {
		if succeeds("notify.sh INSTANCE zodb "+state) && os.Remove(filepath.Join(site.dir, trace)) == nil {
			e.add("keepalived notify.sh arguments", "3 required")
			e.add("keepalived notify.sh argument 3", "may be "+state)
		}
	}
	return nil
}
