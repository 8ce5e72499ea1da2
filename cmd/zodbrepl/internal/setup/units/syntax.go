package units

import (
	"slices"
	"strings"
)

// assignment is a line NAME=value of a unit file or of an environment file.
type assignment struct{ section, name, value string }

func assignmentsOf(text string) (all []assignment) {
	section, joined := "", ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";") {
			continue
		}
		if begun, continues := strings.CutSuffix(line, `\`); continues {
			joined += begun + " "
			continue
		}

		line, joined = joined+line, ""
		if name, value, ok := strings.Cut(line, "="); ok {
			all = append(all, assignment{section, strings.TrimSpace(name), strings.TrimSpace(value)})
		} else if strings.HasPrefix(line, "[") {
			section = line
		}
	}
	return all
}

func textOf(all []assignment) string {
	text, section := "", ""
	for _, a := range all {
		if a.section != section {
			section = a.section
			text += section + "\n"
		}
		text += a.name + "=" + a.value + "\n"
	}
	return text
}

// isAboutAccount reports whether an assignment says as whom and with which variables a unit runs.
func (a assignment) isAboutAccount() bool {
	return slices.Contains([]string{"User", "Group", "SupplementaryGroups", "Environment", "EnvironmentFile"}, a.name)
}

// isAboutJob reports whether an assignment says how the command of an old unit starts and ends. The service has its
// own rules for that.
func (a assignment) isAboutJob() bool {
	return a.section == "[Install]" || slices.Contains([]string{"ExecStart", "Type", "NotifyAccess", "Restart",
		"RestartPreventExitStatus", "SuccessExitStatus", "RemainAfterExit", "RuntimeMaxSec"}, a.name)
}

// isReleased reports whether an assignment is about the environment, and is in the released unit files.
func (a assignment) isReleased() bool {
	return slices.Contains([]string{"EnvironmentFile=-/etc/zodbrepl/environment", "Environment=TRIGGER_UNIT=%N.timer"},
		a.name+"="+a.value)
}

// wordsOf splits a value at the spaces outside quotes, and removes the quotes and the backslashes.
func wordsOf(value string) (words []string) {
	var word strings.Builder
	var quote rune
	isEscaped := false
	for _, r := range value + " " {
		switch {
		case isEscaped:
			isEscaped = false
			word.WriteRune(r)
		case r == '\\' && quote != '\'':
			isEscaped = true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		case quote != 0 || r != ' ' && r != '\t':
			word.WriteRune(r)
		case word.Len() > 0:
			words = append(words, word.String())
			word.Reset()
		}
	}
	return words
}
