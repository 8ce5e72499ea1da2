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
	text = bucketSecret().ReplaceAllString(passwordPart().ReplaceAllString(text, "$1:***@"), "$1:***@")
	text = option().ReplaceAllStringFunc(text, WithoutSecretValue)
	return webPath().ReplaceAllStringFunc(text, func(address string) string {
		if strings.HasPrefix(address, "endpoint=") { // of a bucket, whose other options follow
			return address
		}
		return webPath().ReplaceAllString(address, "$1/***")
	})
}

// WithoutSecretValue removes the value from the name=value of a URL, if either looks like a credential.
func WithoutSecretValue(option string) string {
	name, value, _ := strings.Cut(option, "=")
	if secretName().MatchString(name) || strings.Contains(value, "AGE-SECRET-KEY-") || strings.Contains(value, "@") &&
		strings.HasSuffix(name, "endpoint") {
		return name + "=***"
	}
	return option
}

var (
	passwordPart = lazily(`(://[^/@:]*):[^/]*@`)
	bucketSecret = lazily(`(?i)(s3://[^/@:?\s]*):[^@\s]*@`) // a secret key may have slashes
	webPath      = lazily(`(?:endpoint=)?(https?://[^/?\s'"]+)[/?][^\s'"]+`)
	option       = lazily(`[?&][\w-]+=[^&\s'"]*`)
	secretName   = lazily(`(?i)secret|passw|token|credential|signature|access`)
)

func lazily(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
