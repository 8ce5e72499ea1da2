// Package nodename determines the name by which logs, states and findings know this node: the configured one, or else
// the host name.
//
// The site sets the name, and a context carries it to each package that signs or compares a record.
package nodename

import (
	"context"
	"fmt"
	"os"
	"strings"
)

// Variable is the environment variable with the configured name.
const Variable = "ZODBREPL_NODE_NAME"

// maxLength is that of a host name on Linux.
const maxLength = 64

type nameKey struct{}

// With returns a context in which this node has the given name. With "", it has the host name.
func With(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, nameKey{}, name)
}

func configured(ctx context.Context) string {
	name, _ := ctx.Value(nameKey{}).(string)
	return name
}

// Get returns the name of this node.
func Get(ctx context.Context) (string, error) {
	name := configured(ctx)
	if name == "" {
		return os.Hostname()
	}
	if err := Check(name); err != nil { // the option and the setting are checked when they are read
		return "", fmt.Errorf("environment variable %s: %w", Variable, err)
	}
	return name, nil
}

// IsConfigured reports whether the name replaces the host name. Every copy of the configuration then has it too.
func IsConfigured(ctx context.Context) bool { return configured(ctx) != "" }

// Variables returns the environment variables that give a child process, such as a hook, the same name.
func Variables(ctx context.Context) []string {
	if !IsConfigured(ctx) {
		return nil
	}
	return []string{Variable + "=" + configured(ctx), Variable + "_FILE="} // zodbrepl refuses both
}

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
