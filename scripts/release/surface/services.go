package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"
)

var (
	comment = regexp.MustCompile(`(?m)(^|[ \t])#.*$`)
	// The lines of a unit on which drop-ins, other units and the files of a site depend.
	unitLine = regexp.MustCompile(`(?m)^(Type|User|Unit|WantedBy|Environment|EnvironmentFile|SuccessExitStatus|` +
		`RestartPreventExitStatus)=(.+)$`)
	invocation   = regexp.MustCompile(`(?m)^ExecStart=\S*zodbrepl (\S+)(.*)$`)
	optionUse    = regexp.MustCompile(`--[a-z-]+(?: [^- ]\S*)?`)
	cronJob      = regexp.MustCompile(`(?m)^(?:[\d*]\S* +){5}(\S+) .*?zodbrepl ([a-z-]+)`)
	cronVariable = regexp.MustCompile(`(?m)^([A-Z_]+)=`)
	// A variable that a script reads, with the default that it gives in the same place, without the database.
	scriptVariable = regexp.MustCompile(`\$\{?(ZODBREPL_[A-Z_]+)(?::[-=]([^}$]+?)(?:/\$database)?\})?`)
	scriptArgument = regexp.MustCompile(`(?m)^(\w+)=\$(\d)$`)
	scriptCount    = regexp.MustCompile(`\[ \$# -lt (\d) \]`)
	scriptCase     = regexp.MustCompile(`(?m)^case \$(\d) in\n([A-Z| ]+)\)`)
)

func (e *extractor) units() error {
	units, err := e.files("scripts/systemd/*.service")
	timers, timersErr := e.files("scripts/systemd/*.timer")
	if err = errors.Join(err, timersErr); err != nil {
		return err
	}
	maps.Copy(units, timers)
	for name, text := range units {
		subject := "unit " + name
		e.add(subject)
		for _, m := range unitLine.FindAllStringSubmatch(text, -1) {
			for value := range strings.FieldsSeq(m[2]) {
				e.add(subject, m[1]+"="+value)
			}
		}
		for _, m := range invocation.FindAllStringSubmatch(text, -1) {
			e.add(subject, "runs "+m[1])
			for _, option := range optionUse.FindAllString(m[2], -1) {
				e.add(subject, "with "+option)
			}
		}
	}
	return nil
}

func (e *extractor) cron() error {
	files, err := e.files("scripts/cron/*")
	for name, text := range files {
		for _, m := range cronJob.FindAllStringSubmatch(text, -1) {
			e.add("cron "+name+" job "+m[2], "user "+m[1])
		}
		for _, m := range cronVariable.FindAllStringSubmatch(text, -1) {
			e.add("cron " + name + " variable " + m[1])
		}
	}
	return err
}

// keepalived reads the code of the scripts.
func (e *extractor) keepalived() error {
	scripts, err := e.files("scripts/keepalived/*.sh")
	for name, text := range scripts {
		subject, code := "keepalived "+name, comment.ReplaceAllString(text, "")
		for _, m := range scriptVariable.FindAllStringSubmatch(code, -1) {
			if e.add(subject + " variable " + m[1]); m[2] != "" {
				e.add(subject+" variable "+m[1], "default "+m[2])
			}
		}
		for _, m := range scriptArgument.FindAllStringSubmatch(code, -1) {
			e.add(subject+" argument "+m[2], m[1])
		}
		for _, m := range scriptCount.FindAllStringSubmatch(code, -1) {
			e.add(subject+" arguments", m[1]+" required")
		}
		for _, m := range scriptCase.FindAllStringSubmatchIndex(code, -1) {
			position := int(code[m[2]]-'0') + strings.Count(code[:m[0]], "\nshift\n")
			for value := range strings.SplitSeq(code[m[4]:m[5]], " | ") {
				e.add(fmt.Sprint(subject, " argument ", position), "may be "+value)
			}
		}
	}
	return err
}
