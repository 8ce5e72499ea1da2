package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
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
		if err := db.preflight(ctx, s.hostConfig()); err != nil {
			db.Level = triage.Unknown
			db.Findings = []monitor.Finding{{Level: db.Level, Text: "the preflight did not run: " + err.Error(),
				Next: fault.Text("make sure that the user " + db.Account + " may run zodbrepl " +
					"and read the configuration")}}
		}
		if db.takeOver && s.restore { // that is the next step
			db.dropFirstFinding()
		}
		s.Level = triage.Worst(s.Level, db.Level)
	}
	return ctx.Err()
}

// preflightFailure returns an error if the preflight has found more than warnings.
func (s *setup) preflightFailure() error {
	if s.Level <= triage.Warning {
		return nil
	}
	return fault.New(nil, "init: the preflight is %s", s.Level).
		Remedy("correct the problems of the preflight, then run init again\nif a setting is wrong, edit %s", s.Config)
}

// account returns the user of the database, with the variables that its unit has.
func (db *initDatabase) account() worker.Account {
	return worker.Account{Owner: &db.owner, Env: db.earlier.Env}
}

// preflight starts a process, because only a process of the owner shows what the owner may do: with the
// configuration, the directories and the SSH keys.
func (db *initDatabase) preflight(ctx context.Context, config string) error {
	db.Account, db.Findings, db.takeOver = db.account().Name(), nil, false
	out, err := db.account().Output(ctx, nil, nil, "check", "--preflight", "--json", "--config", config,
		"--storage", db.Name)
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
		db.Findings = append(db.Findings, monitor.Finding{Level: levelNamed(f.Level), Text: f.Finding,
			Next: fault.Text(f.Remedy)})
	}
	// If that is the only problem, the host is set up, and the rest is the operator's decision. The gravest is first.
	db.takeOver = result.TakeOver && len(db.Findings) > 0 &&
		!slices.ContainsFunc(db.Findings[1:], func(f monitor.Finding) bool { return f.Level > triage.Warning })
	if db.takeOver && db.Level == triage.Critical {
		db.Level, db.Findings[0].Level = triage.Warning, triage.Warning
	}
	return nil
}

func (db *initDatabase) dropFirstFinding() {
	db.Level, db.Findings = triage.OK, db.Findings[1:]
	for _, f := range db.Findings {
		db.Level = triage.Worst(db.Level, f.Level)
	}
}

func levelNamed(name string) triage.Level {
	for level := range triage.Unknown {
		if level.String() == name {
			return level
		}
	}
	return triage.Unknown
}
