package s3

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"zodbrepl/internal/fault"
	"zodbrepl/transport/s3/accesskey"
)

// URLOptions are the names that ParseURL takes from the query of a URL.
var URLOptions = []string{"endpoint", "region", "profile", "storage-class", "archive", "lock", "as-of", "sse"}

// Location is a prefix of a bucket, and the options of its URL.
type Location struct {
	bucket   string
	prefix   string // without a slash at either end; may be empty
	endpoint string
	region   string
	profile  string
	class    string
	sse      sse
	archive  bool
	lock     Lock
	asOf     time.Time // the last second that a view of the past includes; zero: the present
}

// ParseURL validates s3://bucket/prefix and its URLOptions, without I/O. It ignores other options.
func ParseURL(u *url.URL, options url.Values) (Location, error) {
	parts := strings.FieldsFunc(u.Path, func(r rune) bool { return r == '/' })
	l := Location{bucket: u.Host, prefix: strings.Join(parts, "/")}
	switch {
	case u.User != nil || strings.Contains(u.Host, ":") && strings.Contains(u.Path, "@"):
		return Location{}, credentialsIn("the URL")
	case !isWord(l.bucket) || strings.HasSuffix(l.bucket, ".amazonaws.com"):
		return Location{}, fault.New(nil, "s3:// must be followed by the name of a bucket").
			Remedy("write s3://bucket/prefix; for a store other than AWS, add ?endpoint=https://host:port")
	case slices.Contains(parts, ".") || slices.Contains(parts, ".."):
		return Location{}, errors.New("the prefix must not contain . or .. as a directory")
	case !utf8.ValidString(l.prefix) || strings.ContainsFunc(l.prefix, unicode.IsControl):
		return Location{}, errors.New("the prefix must be UTF-8 without control characters")
	}
	for _, name := range slices.Concat(URLOptions, []string{"key"}) {
		if strings.Contains(u.EscapedPath(), "&"+name+"=") { // it would be a new prefix, without lock or encryption
			return Location{}, fault.New(nil, "the prefix contains the option %s", name).
				Remedy("write ? before the first option, and & only before the others")
		}
	}
	for _, name := range URLOptions {
		switch values := options[name]; {
		case len(values) == 0:
		case len(values) > 1:
			return Location{}, fmt.Errorf("the option %s is given more than once", name)
		case values[0] == "":
			return Location{}, fmt.Errorf("the option %s needs a value", name)
		default:
			if err := l.set(name, values[0]); err != nil {
				return Location{}, err
			}
		}
	}
	return l, nil
}

func (l *Location) set(name, value string) (err error) {
	switch name {
	case "endpoint":
		l.endpoint, err = parseEndpoint(value)
	case "region":
		if l.region = value; !isWord(value) {
			return errors.New("region must be a name such as eu-central-1")
		}
	case "profile":
		l.profile = value
	case "storage-class":
		l.class = strings.ReplaceAll(strings.ToUpper(value), "-", "_")
		if !isWord(l.class) {
			return errors.New("storage-class must be a name such as STANDARD_IA")
		}
		if l.class == "GLACIER" || l.class == "DEEP_ARCHIVE" {
			return fault.New(nil, "objects of the storage class %s cannot be read without a restore", l.class).
				Remedy("use a class with immediate access, such as STANDARD_IA or GLACIER_IR")
		}
	case "sse":
		l.sse, err = parseSSE(value)
	case "lock":
		l.lock, err = parseLock(value)
	case "as-of":
		l.asOf, err = parseAsOf(value)
	case "archive":
		value = strings.ToLower(value)
		l.archive = slices.Contains([]string{"yes", "true", "on", "1"}, value)
		if !l.archive && !slices.Contains([]string{"no", "false", "off", "0"}, value) {
			return errors.New("archive must be yes or no")
		}
	}
	return err
}

// isWord reports whether s can be the name of a bucket, a region or a storage class.
func isWord(s string) bool {
	return strings.Trim(s, ".") != "" &&
		strings.Trim(strings.ToLower(s), "abcdefghijklmnopqrstuvwxyz0123456789.-_") == ""
}

// parseEndpoint returns the canonical spelling of an endpoint. Its errors do not quote the value.
func parseEndpoint(value string) (string, error) {
	if strings.Contains(value, "@") {
		return "", credentialsIn("the endpoint")
	}
	return accesskey.ParseEndpoint(value)
}

func credentialsIn(what string) error {
	return fault.New(nil, "%s must not contain a user or a password", what).Remedy(giveCredentials)
}

// Name returns the identity: the bucket, the prefix, the endpoint and as-of of the URL, the same for every spelling.
func (l Location) Name() string {
	return Location{bucket: l.bucket, prefix: l.prefix, endpoint: l.endpoint, asOf: l.asOf}.String()
}

// String returns the URL with all options.
func (l Location) String() string {
	u := url.URL{Scheme: "s3", Host: l.bucket, Path: l.prefix}
	var query []string
	add := func(name, value string) {
		if value != "" {
			query = append(query, name+"="+strings.ReplaceAll((&url.URL{Path: value}).EscapedPath(), "&", "%26"))
		}
	}
	add("endpoint", l.endpoint)
	add("region", l.region)
	add("profile", l.profile)
	add("storage-class", l.class)
	add("sse", string(l.sse))
	if l.archive {
		add("archive", "yes")
	}
	if l.lock != 0 {
		add("lock", fmt.Sprintf("%dd", l.lock.Days()))
	}
	if !l.asOf.IsZero() {
		add("as-of", l.asOf.Format(time.RFC3339))
	}
	u.RawPath = strings.ReplaceAll(u.EscapedPath(), "&keep-", "%26keep-") // else it is refused as a misplaced option
	u.RawQuery = strings.Join(query, "&")
	return u.String()
}

// key returns the key of the object with a name.
func (l Location) key(name string) string {
	if l.prefix == "" {
		return name
	}
	return l.prefix + "/" + name
}
