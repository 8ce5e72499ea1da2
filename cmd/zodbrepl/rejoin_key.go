package main

import (
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// needsRecoveryKey reports whether the configuration file of a command's Data.fs has no key with which it can follow.
func needsRecoveryKey(c *app.Common) bool {
	return c.File != nil && site.IsSamePath(c.DB.Configured.Data, c.Data) && c.DB.Configured.FollowsSealed()
}

// keyStep is the next step for a service that needsRecoveryKey.
var keyStep = fault.Stepf("as root, give the service the key that decrypts the backups: %s",
	fault.Run("rejoin", "--key", "RECOVERY.KEY"))

// withKeyStep gives the error of a watch that cannot decrypt the step that repairs its service.
func withKeyStep(c *app.Common, err error) error {
	if errors.Is(err, backend.ErrSealed) && needsRecoveryKey(c) && service.Runs(c.Data) {
		return fault.New(nil, "").Because(err).Remedy("%s", keyStep)
	}
	return err
}
