package setup

import (
	"context"
	"fmt"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
)

// runGuided sets a host up and takes every step that follows from that. Each step finds out whether it is still
// needed, so the same command continues after a failure or a crash.
func (s *setup) runGuided(ctx context.Context) error {
	change, err := s.planGuided(ctx)
	if err != nil {
		return err
	}
	if err := s.writeGuided(ctx, change); err != nil {
		return err
	}
	if err := s.restorer.recoverDatabases(ctx); err != nil {
		return err
	}
	if err := s.preflight(ctx); err != nil {
		return err
	}

	s.roles.adviseOnOtherSite(ctx)
	if !s.JSON {
		s.printSetup(s.out.ResultWriter())
		fmt.Fprintln(s.out.ResultWriter())
	}
	s.shown.isSetup = true
	err = s.finish(ctx)
	if ctx.Err() == nil || !s.JSON {
		if unprinted := s.out.Report(s.Result, s.printRest); err == nil {
			return unprinted
		}
	}
	return err
}

// planGuided refuses what it can, and writes nothing.
func (s *setup) planGuided(ctx context.Context) (change configChange, err error) {
	if s.asksForNothingNew() {
		err = s.loadDatabases(ctx)
	} else {
		err = s.planDatabases(ctx)
	}
	if err != nil {
		return change, err
	}

	for _, step := range []func(context.Context) error{
		s.starter.planUnits,
		s.refuseSharing,
		func(context.Context) error { return s.keys.planKeys() },
		s.copies.surveyTargets,
		s.roles.chooseRole,
		func(context.Context) error { return s.keys.assignKeys() },
	} {
		if err := step(ctx); err != nil {
			return change, err
		}
	}
	if !s.isConfigured {
		if change, err = s.planConfig(ctx); err != nil {
			return change, err
		}
		if err := refusePlainText(ctx, s); err != nil {
			return change, err
		}
	}
	return change, s.restorer.confirmOldMasterOff(ctx)
}

// writeGuided writes the directories, the keys and the role, and then the configuration that needs them.
func (s *setup) writeGuided(ctx context.Context, change configChange) error {
	if err := s.separateSites(ctx); err != nil {
		return err
	}
	if !s.isConfigured {
		if err := s.makeDirectories(ctx); err != nil {
			return err
		}
	}
	changes := s.keys.keyChanges()
	if s.isConfigured {
		changes = append(changes, s.starter.pruneTimerChanges()...)
	}

	for _, step := range []func(context.Context) error{s.copies.storeAccessKeys, s.keys.keepKeys, s.roles.writeRoles} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := s.writeConfig(ctx, change); err != nil {
		return err
	}
	file, err := app.ReadConfig(s.Config)
	if err != nil {
		return err
	}
	s.takeSettings(file)
	if !s.isConfigured {
		changes = s.starter.pruneTimerChanges()
	}
	if err := s.changeSettings(changes); err != nil {
		return err
	}
	return s.keys.rereadKey()
}

// finish takes the steps after the preflight.
func (s *setup) finish(ctx context.Context) error {
	if err := s.preflightFailure(); err != nil {
		return err
	}
	for _, db := range s.Databases {
		if db.takeOver && !s.restore {
			return fault.New(fault.Refused, "init: the backups of %s were made by another host, or at another path",
				db.Name).Remedy("if the master has moved here, or is lost, add --restore")
		}
	}
	if err := s.alerts.setAlerts(ctx); err != nil {
		return err
	}
	if err := s.restorer.takeOver(ctx); err != nil {
		return err
	}

	runs, err := s.starter.startServices(ctx)
	if err != nil {
		return err
	}
	if runs {
		if err := s.firstCopy.awaitFirstCopies(ctx); err != nil {
			return err
		}
		if err := s.firstCopy.recoverOnTrial(ctx); err != nil {
			return err
		}
	}
	if s.restore && slices.ContainsFunc(s.Databases, isStopped) {
		s.Here = append(s.Here, initStep{Instruction: "Start the server."})
	}
	return s.keys.giveUpRecoveryKey(ctx, s.keys.typed)
}

// runAdjustment changes the alerts of a host that is set up, or accepts a copy of recovery.key.
func (s *setup) runAdjustment(ctx context.Context) error {
	if err := s.loadDatabases(ctx); err != nil {
		return err
	}
	if err := s.starter.readUnitAccounts(ctx); err != nil {
		return err
	}
	if err := s.keys.planKeys(); err != nil {
		return err
	}
	if err := s.keys.checkCopy(); err != nil {
		return err
	}
	if s.keys.typed != nil && s.keys.configured == nil { // the host has lost its key, so only the targets can tell
		if err := s.copies.surveyTargets(ctx); err != nil {
			return err
		}
	}

	if err := s.alerts.setAlerts(ctx); err != nil {
		return err
	}
	if s.keys.typed != nil {
		if err := s.replaceKey(ctx); err != nil {
			return err
		}
		if err := s.keys.giveUpRecoveryKey(ctx, s.keys.typed); err != nil {
			return err
		}
	}
	s.starter.adviseOnService()
	for _, db := range s.Databases {
		db.Account = db.account().Name()
	}
	return s.out.Report(s.Result, s.printRest)
}

// replaceKey gives a master its writer.key, unless the configuration has that already. Such a key keeps its owner, as
// a job may run as another user than that of Data.fs.
func (s *setup) replaceKey(ctx context.Context) error {
	changes := s.keys.keyChanges()
	if s.keys.configured != nil && changes == nil {
		return nil
	}
	if err := s.keys.keepKeys(ctx); err != nil {
		return err
	}
	return s.changeSettings(changes)
}
