package plain

import (
	"regexp"
	"strings"
	"sync"
)

// WithoutPassword removes the possible passwords from the URLs in a text: messages are logged and mailed. After the
// host of a web address, everything may be a password.
func WithoutPassword(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return webPath().ReplaceAllString(passwordPart().ReplaceAllString(text, "$1:***@"), "$1/***")
}

var (
	passwordPart = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(://[^/@:]*):[^/]*@`) })
	webPath      = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(https?://[^/?\s'"]+)[/?][^\s'"]+`)
	})
)
