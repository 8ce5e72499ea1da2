package repository

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"zodbrepl/internal/fault"
)

// maxName is the length of a name in characters. It is below that of an id, so the two cannot be confused.
const maxName = 60

// ParseMomentName returns the stored spelling of a name that an operator gives to a moment: composed (NFC), and with
// single spaces between its words. An error is of kind Usage.
func ParseMomentName(s string) (string, error) {
	name := tidyName(s)
	refused := func(why string, args ...any) (string, error) {
		return "", fault.New(fault.Usage, "the name %.200q "+why, append([]any{s}, args...)...).
			Keeping("nothing was written").
			Remedy("give a name of 1 to %d printable characters, such as before-upgrade", maxName)
	}
	switch {
	case name == "":
		return refused("is empty")
	case !utf8.ValidString(s):
		return refused("is not UTF-8")
	case strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return refused("has a character that is not printable")
	case utf8.RuneCountInString(name) > maxName:
		return refused("has %d characters", utf8.RuneCountInString(name))
	case name[0] == '-':
		return refused("begins with a hyphen, like an option")
	case strings.HasPrefix(strings.ToLower(name), "name:"):
		return refused("begins with \"name:\", which only --at takes")
	}
	return name, nil
}

func tidyName(s string) string { return norm.NFC.String(strings.Join(strings.Fields(s), " ")) }

// FindNames returns those of the names that an operator means by s. Case, the composition of accents and the amount of
// white space make no difference. There are several if two masters have given the same name, before and after a
// failover: with different tids, the name is ambiguous.
func FindNames(names []NamedMoment, s string) (found []NamedMoment) {
	s = tidyName(s)
	for _, m := range names {
		if strings.EqualFold(m.Name, s) {
			found = append(found, m)
		}
	}
	return found
}
