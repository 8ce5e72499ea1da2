package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"zodbrepl/restore/monitor"
)

// preflight runs check --preflight for each database.
func (s *setup) preflight(ctx context.Context) error {
	for _, p := range s.Databases[0].pathSettings() {
		if variable := "ZODBREPL_" + strings.ToUpper(p.name); os.Getenv(variable) != "" {
			s.warn("%s is set, and overrides the configuration, also in the preflight", variable)
		}
	}
	for _, db := range s.Databases {
		if err := db.preflight(ctx, s.Config); err != nil {
			db.Level = monitor.Unknown
			db.Findings = []monitor.Finding{{Level: db.Level, Text: "the preflight did not run: " + err.Error(),
				Next: "make sure that the user " + db.Account + " may run zodbrepl and read the configuration"}}
		}
		s.Level = monitor.Worst(s.Level, db.Level)
	}
	return ctx.Err()
}

// preflight starts a process, because only a process of the owner shows what the owner may do: with the
// configuration, the directories and the SSH keys.
func (db *initDatabase) preflight(ctx context.Context, config string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "check", "--preflight", "--json", "--config", config,
		"--storage", db.Name)
	cmd.Args[0], db.Account = "zodbrepl", strconv.Itoa(os.Geteuid())
	if db.owner.IsImpersonated() {
		// A session of its own keeps that account away from root's terminal.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: db.owner.Credential(), Setsid: true}
		cmd.Dir, cmd.Env, db.Account = "/", db.owner.Environment(), db.owner.Name
	} else if u, err := user.LookupId(db.Account); err == nil {
		db.Account = u.Username
	}
	out, err := cmd.Output()
	if len(out) == 0 && err != nil {
		return err
	}
	var result struct {
		Level    string
		TakeOver bool `json:"needs_take_over"`
		Findings []struct{ Level, Finding, Remedy string }
	}
	if json.Unmarshal(out, &result) != nil {
		failure, _, _ := strings.Cut(string(out), "\n")
		return fmt.Errorf("check printed: %s", failure)
	}
	db.Level = levelNamed(result.Level)
	for _, f := range result.Findings {
		db.Findings = append(db.Findings, monitor.Finding{Level: levelNamed(f.Level), Text: f.Finding, Next: f.Remedy})
	}
	// If that is the only problem, the host is set up, and the rest is the operator's decision. The gravest is first.
	db.takeOver = result.TakeOver && len(db.Findings) > 0 &&
		!slices.ContainsFunc(db.Findings[1:], func(f monitor.Finding) bool { return f.Level > monitor.Warning })
	if db.takeOver && db.Level == monitor.Critical {
		db.Level, db.Findings[0].Level = monitor.Warning, monitor.Warning
	}
	return nil
}

func levelNamed(name string) monitor.Level {
	for level := range monitor.Unknown {
		if level.String() == name {
			return level
		}
	}
	return monitor.Unknown
}
