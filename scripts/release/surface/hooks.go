package main

import (
	"os"
	"path/filepath"
	"regexp"
)

var (
	isHook       = regexp.MustCompile(`^(before-.*|after-.*|on-failure|notify)$`)
	hookVariable = regexp.MustCompile(`(?m)^(ZODBREPL_\w+)=(.*)$`)
)

// dumpTo returns a hook that appends its environment to a file.
func dumpTo(name string) string { return "env >>hooks/" + name }

// hooks records the variables that the hooks of the site got.
func (e *extractor) hooks() error {
	dumps, err := os.ReadDir(filepath.Join(e.dir, "hooks"))
	if err != nil {
		return err
	}
	for _, dump := range dumps {
		b, err := os.ReadFile(filepath.Join(e.dir, "hooks", dump.Name()))
		if err != nil {
			return err
		}
		for _, m := range hookVariable.FindAllStringSubmatch(string(b), -1) {
			subject := "hook " + dump.Name() + " " + m[1]
			switch m[1] {
			case "ZODBREPL_CONFIG", "ZODBREPL_KEEP_LAST", "ZODBREPL_ASIDE": // inherited, or between its own processes
			case "ZODBREPL_HOOK", "ZODBREPL_OPERATION":
				e.add(subject, "may be "+m[2])
			default:
				e.add(subject)
			}
		}
	}
	return nil
}
