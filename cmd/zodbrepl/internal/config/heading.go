package config

import (
	"strconv"
	"strings"

	"zodbrepl/internal/text/textfile"
)

// Heading begins the comment in which init records the path of the site's zeo.conf or zope.conf. The path follows,
// quoted if necessary, and then a full stop. Released configurations have it, so its words must not change.
const Heading = "# Written by zodbrepl init from "

// siteConfigOf returns the path in the last Heading of a file, or "".
func siteConfigOf(content []byte) (path string) {
	for line := range strings.Lines(string(textfile.Decode(content))) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), Heading); ok {
			path = strings.TrimSuffix(rest, ".")
		}
	}
	if unquoted, err := strconv.Unquote(path); err == nil {
		return unquoted
	}
	return path
}
