package ssh

import (
	"errors"
	"fmt"
	"strings"
)

// truth is whether a block of ssh's configuration applies to a host. The minimum of two is their conjunction.
type truth int

const (
	no    truth = iota
	maybe       // it depends on a criterion that the package cannot evaluate
	yes
)

func truthOf(b bool) truth {
	if b {
		return yes
	}
	return no
}

// match evaluates the criteria of a Match line with the settings that were found so far.
func (e *evaluation) match(words []string) (truth, error) {
	result := yes
	for len(words) > 0 {
		criterion, patterns, joined := strings.Cut(words[0], "=")
		criterion, negated := strings.CutPrefix(strings.ToLower(criterion), "!")
		words = words[1:]
		if criterion != "all" && criterion != "canonical" && criterion != "final" && patterns == "" {
			if len(words) > 0 && !joined && strings.HasPrefix(words[0], "=") { // "host = a" or "host =a"
				if patterns, words = words[0][1:], words[1:]; patterns != "" {
					words = append([]string{patterns}, words...)
				}
			}
			if len(words) == 0 {
				return no, fmt.Errorf("%s has no value", criterion)
			}
			patterns, words = words[0], words[1:]
		}
		t, err := e.criterion(criterion, patterns)
		if err != nil {
			return no, err
		}
		if negated {
			t = yes - t
		}
		result = min(result, t)
	}
	return result, nil
}

func (e *evaluation) criterion(name, patterns string) (truth, error) {
	inList := func(s string) truth { return truthOf(matches(s, strings.Split(patterns, ","))) }
	switch name {
	case "":
		return no, errors.New("a criterion is empty")
	case "all":
		return yes, nil
	case "final":
		e.wantsFinal = true
		return truthOf(e.final), nil
	case "canonical":
		return truthOf(e.final), nil
	case "host":
		host, err := e.hostName()
		patterns = strings.ToLower(patterns)
		return inList(host), err
	case "originalhost":
		patterns = strings.ToLower(patterns)
		return inList(strings.ToLower(e.asked.Name)), nil
	case "user":
		return inList(e.user()), nil
	case "localuser":
		return inList(userName()), nil
	}
	return maybe, nil // exec, localnetwork, tagged, and those of later versions of ssh
}

// matches reports whether s has one of the patterns, and none of those that begin with a !.
func matches(s string, patterns []string) bool {
	found := false
	for _, p := range patterns {
		if p, excluded := strings.CutPrefix(p, "!"); like(s, p) {
			if excluded {
				return false
			}
			found = true
		}
	}
	return found
}

// like reports whether s has the pattern, in which * stands for any characters and ? for one. Case matters.
func like(s, pattern string) bool {
	switch {
	case pattern == "":
		return s == ""
	case pattern[0] == '*':
		return like(s, pattern[1:]) || s != "" && like(s[1:], pattern)
	}
	return s != "" && (pattern[0] == '?' || pattern[0] == s[0]) && like(s[1:], pattern[1:])
}
