// Package nodename determines the name by which logs, states and findings know this node: the configured one, or else
// the host name.
//
// Like the host name, it belongs to the process. It is kept in the environment, so that it also holds for hooks that
// run zodbrepl, and for programs that use these packages.
package nodename

import (
	"fmt"
	"os"
	"strings"
)

// Variable is the environment variable with the configured name.
const Variable = "ZODBREPL_NODE_NAME"

// maxLength is that of a host name on Linux.
const maxLength = 64

// Get returns the name of this node.
func Get() (string, error) {
	name := os.Getenv(Variable)
	if name == "" {
		return os.Hostname()
	}
	if err := Check(name); err != nil {
		return "", fmt.Errorf("environment variable %s: %w", Variable, err)
	}
	return name, nil
}

// IsConfigured reports whether the name replaces the host name. Every copy of the configuration then has it too.
func IsConfigured() bool { return os.Getenv(Variable) != "" }

// Check returns an error for a text that cannot be the name of a node.
func Check(name string) error {
	const punctuation = "._-"
	isInvalid := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' ||
			strings.ContainsRune(punctuation, r))
	}
	if name == "" || len(name) > maxLength || strings.ContainsFunc(name, isInvalid) ||
		strings.Contains(punctuation, name[:1]) {
		return fmt.Errorf("%q is not valid: give 1 to 64 letters, digits, '.', '-' and '_', beginning with a letter "+
			"or digit", name)
	}
	return nil
}
