package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup"
)

func init() {
	app.Register(version,
		backupCommand(), shipCommand(), watchCommand(), promoteCommand(), handoverCommand(), rejoinCommand(),
		statusCommand(), checkCommand(), serveCommand(), recoverCommand(), exportCommand(), verifyCommand(),
		drillCommand(), repairCommand(), listCommand(), logCommand(), pruneCommand(), waitCommand(),
		retireCommand(), lsCommand(), showCommand(), dumpCommand(), duCommand(), findCommand(),
		inspectCommand(), diffCommand(), checkFSCommand(), indexCommand(), repozoCommand(),
		setup.Command(), keygenCommand(), configCommand(), versionCommand(), runCommand(),
	)
}
