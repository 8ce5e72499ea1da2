package setup

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// initStep is something that the operator does after init.
type initStep struct {
	Instruction string   `json:"instruction"`
	Commands    []string `json:"commands"`
}

func printSteps(w io.Writer, heading string, steps []initStep) {
	if len(steps) > 0 {
		plain.Fprintf(w, "\n%s\n", heading)
	}
	for _, step := range steps {
		plain.Fprintf(w, "  # %s\n", step.Instruction)
		for _, command := range step.Commands {
			plain.Fprintf(w, "  %s\n", command)
		}
	}
}

// unitObstacle returns why the units would not work as they are installed, "" if they would.
func (s *setup) unitObstacle() string {
	if s.Config != app.DefaultConfig {
		return "they read " + app.DefaultConfig + " (set Environment=ZODBREPL_CONFIG=" + s.Config + ")"
	}
	for _, db := range s.Databases {
		if db.owner.Name != "zope" {
			return "they run as zope (set User=" + db.owner.Name + ")"
		}
		if site.IsKey(db.Key) &&
			(app.IsInside(app.Resolved(db.Key), "/tmp") || app.IsInside(app.Resolved(db.Key), "/var/tmp")) {
			return "their sandbox hides " + db.Key + " (see PrivateTmp)"
		}
		for _, path := range append([]string{db.Data, db.Blobs, db.Repository}, db.localTargets()...) {
			for dir := range strings.FieldsSeq("/home /root /run/user /usr /etc /boot /tmp /var/tmp") {
				if path != "" && app.IsInside(app.Resolved(path), dir) {
					return "their sandbox protects " + dir + " (see ProtectHome, ProtectSystem and PrivateTmp)"
				}
			}
		}
	}
	return ""
}

// addSteps adds the next steps for both hosts. units says whether the host has the systemd units.
func (s *setup) addSteps(units bool) {
	if s.added.targets != nil {
		s.addTargetSteps()
		return
	}
	if s.file.Site != "" { // the separate units and the timers run as the user of the default site
		s.starter.addServiceStep()
		return
	}
	if obstacle := s.unitObstacle(); units && obstacle != "" {
		s.warn("the systemd units need systemctl edit before you use them: %s", obstacle)
		units = false
	}
	if units && s.hasTarget(func(a site.Address) bool { return a.IsBucket }) {
		s.warn("the systemd units do not get the AWS variables of this shell: put them into " +
			"/etc/zodbrepl/environment, or use ~zope/.aws/credentials or a role")
	}
	main := s.Databases[0]
	follow := s.serviceStep(units, "Follow the master", "watch", "watch")
	verify := s.weeklyStep(units, "Verify the copies each week", "verify")
	drill := s.weeklyStep(units, "If /var/tmp has space for the database, test a recovery each week", "drill")
	status := initStep{"See the result.", []string{s.commandOf(main, "status")}}
	if main.From != "" && !slices.ContainsFunc(s.Databases, func(db *initDatabase) bool { return db.isMaster }) {
		s.Here = []initStep{follow, status, verify, drill}
		return
	}
	for _, db := range s.Databases {
		if db.takeOver {
			s.Here = append(s.Here, initStep{"Only if the master has moved here, or is lost: continue its history.",
				[]string{s.commandOf(db, "backup", "--adopt", "--storage", db.Name)}})
		}
	}
	s.Here = append(s.Here, s.serviceStep(units, "Back up each commit", "live", "backup", "--live"),
		status, verify, drill)
	install := initStep{Instruction: "Install zodbrepl and the site at the same paths, and do not start the server."}
	followed := followedTarget(main.from, main.targets)
	keys := s.standbyKeys(followed)
	switch {
	case keys.needsRecovery:
		install.Instruction += " Copy recovery.key there, and give its path as the key."
	case site.IsKey(s.Key) || s.hasTarget(func(a site.Address) bool { return a.Key != "" }):
		install.Instruction += " Copy writer.key there."
	}
	same := []string{s.initLine(keys.key, keys.targets...)}
	switch {
	case len(s.targets) == 0:
		s.OnStandby = []initStep{{Instruction: "A standby needs a copy of the backups: add targets and from to " +
			s.Config + "."}}
	case main.From != "" && main.localTargets() == nil: // it is a bucket
		s.OnStandby = []initStep{install,
			{"Set up the credentials of the bucket, and write the configuration.", same},
			follow, status, verify, drill}
	case main.From != "":
		s.OnStandby = []initStep{install,
			{"Mount the target, and write the same configuration.", same},
			follow, status, verify, drill}
	default:
		s.OnStandby = []initStep{install, {"Replace DIR by the local directory of " + s.targets[0] +
			", including any ChrootDirectory. It becomes the setting from.", []string{s.initLine(keys.key, "DIR")}},
			follow, status, verify, drill}
	}
}

// serviceStep returns the step that starts a unit, or else its command, for each database.
func (s *setup) serviceStep(units bool, purpose, unit string, words ...string) initStep {
	if units {
		line := "systemctl enable --now"
		for _, db := range s.Databases {
			line += " zodbrepl-" + unit + "@" + db.Name
		}
		return initStep{purpose + ". As root:", []string{line}}
	}
	step := initStep{Instruction: purpose + ". Each command keeps running: add it to your process manager."}
	for _, db := range s.Databases {
		step.Commands = append(step.Commands, s.commandOf(db, append(words, "--storage", db.Name)...))
	}
	return step
}

// weeklyStep returns the step that starts the timer of a command, or else has that command for each database.
func (s *setup) weeklyStep(units bool, purpose, command string) initStep {
	if units {
		return initStep{purpose + ". As root:", []string{"systemctl enable --now zodbrepl-" + command + ".timer"}}
	}
	step := s.serviceStep(false, purpose, "", command)
	step.Instruction = purpose + ". Add to cron:"
	return step
}

func recoveryKeyBeside(key string) string { return filepath.Join(filepath.Dir(key), "recovery.key") }

// followedTarget returns the target that a standby reads: that of the setting from, or else the first one.
func followedTarget(from site.Address, targets []site.Address) site.Address {
	if from.String() == "" && len(targets) > 0 {
		return targets[0]
	}
	return from
}

// standbyKeys are the options --target and --key of init on a standby.
type standbyKeys struct {
	targets       []string
	key           string
	needsRecovery bool
}

// standbyKeys gives recovery.key only to the followed target. A standby writes to the others after a failover, and
// never has to decrypt them.
func (s *setup) standbyKeys(followed site.Address) standbyKeys {
	keys := standbyKeys{targets: slices.Clone(s.targets), key: s.Key}
	for i, a := range s.Databases[0].targets {
		switch given := s.addresses[s.targets[i]]; {
		case a.Key != "" && a.Is(followed):
			keys.targets[i], keys.needsRecovery = given.WithKeyFirst(recoveryKeyBeside(a.Key)), true
		case a.Key != "":
			keys.targets[i] = given.WithKeyFirst(a.Key)
		case a.DecidesKey() && !given.DecidesKey():
			keys.targets[i] = given.WithKeyFirst(site.NoKey)
		case !a.DecidesKey() && site.IsKey(s.Key) && a.Is(followed):
			keys.key, keys.needsRecovery = recoveryKeyBeside(s.Key), true
		}
	}
	return keys
}

// initLine returns the command line that repeats this run with the given key and targets.
func (s *setup) initLine(key string, targets ...string) string {
	words := []string{s.SiteConfig, "-r", s.Repository}
	for _, target := range targets {
		words = append(words, "--target", target)
	}
	if key != "" {
		words = append(words, "--key", key)
	}
	return s.initCommand(words...)
}

// programLine returns a command line of this program for a shell: with its path, unless PATH leads to it.
func programLine(words []string) string {
	line := "zodbrepl"
	found, _ := exec.LookPath(line)
	if self, err := os.Executable(); err == nil && app.Resolved(found) != app.Resolved(self) {
		line = fault.Quote(self)
	}
	for _, word := range words {
		line += " " + fault.Quote(word)
	}
	return line
}
