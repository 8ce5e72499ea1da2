package app

import (
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
)

// checkSplitOptions refuses an argument that may as well be the end of the option before it. A command that takes an
// argument would otherwise run with another meaning: "export --force no", "du --since yesterday 14:00".
func (l CommandLine) checkSplitOptions(flags []cli.Flag) error {
	phrases := phrasesOf(l.words[2:], flags)
	for i := 1; i < len(phrases); i++ {
		option, word := phrases[i-1], phrases[i].words[0]
		switch {
		case phrases[i].kind != argumentPhrase:
		case option.kind == switchPhrase && HasWord("true yes on 1 false no off 0", strings.ToLower(word)):
			return fault.New(fault.Usage, "command line: %s takes no value, got %q", option.words[0], word).
				Remedy("write %s=%s; put an argument of that name before the options", option.words[0], word)
		case splitsMoment(option, phrases[i:]):
			return fault.New(fault.Usage, "command line: %q may belong to the value of --%s", word, option.name).
				Remedy("a value with spaces needs quotes; put an argument of that name before the options")
		}
	}
	return nil
}

// splitsMoment reports whether the first arguments after an option continue the moment that is its value.
func splitsMoment(option phrase, after []phrase) bool {
	if option.name != "at" && option.name != "since" {
		return false
	}
	value := option.words[len(option.words)-1]
	if len(option.words) == 1 {
		_, value, _ = strings.Cut(value, "=")
	}
	for _, p := range after {
		if p.kind != argumentPhrase || strings.HasPrefix(p.words[0], "/") {
			break
		}
		value += " " + p.words[0]
		if _, err := moment.Parse(value, time.Now()); err == nil || moment.ZoneReadings(err) != nil {
			return true
		}
	}
	return false
}
