package transport

import (
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// noKey is the value of key for a plain target, where a setting names a key for all others.
const noKey = "none"

// KeyOf returns the absolute path of the key file in a URL, "" if it has none.
func KeyOf(where string) string {
	q, _ := parseQuery(where)
	return q.keyFile()
}

// WithKey adds a key file to a path or a URL, unless the URL has the option key. A bad name is returned unchanged.
func WithKey(where, file string) string {
	at, q, err := parse(where)
	if err != nil || file == "" || q.key != "" {
		return where
	}
	if !strings.Contains(where, "://") {
		where = at.dir
	}
	if abs, err := filepath.Abs(file); err == nil {
		file = abs
	}
	return addKey(where, file)
}

// WithoutKey removes the option key from a URL.
func WithoutKey(where string) string { return withoutOption(where, "key") }

func withoutOption(where, name string) string {
	base, query, has := strings.Cut(where, "?")
	if !has || !strings.Contains(base, "://") {
		return where
	}
	options := slices.DeleteFunc(strings.Split(query, "&"),
		func(o string) bool { return strings.HasPrefix(o, name+"=") })
	return strings.TrimSuffix(base+"?"+strings.Join(options, "&"), "?")
}

// addKey appends the option to a URL or an absolute path.
func addKey(where, file string) string { return addOption(where, "key="+escapePath(file)) }

func addOption(where, option string) string {
	if filepath.IsAbs(where) {
		where = "file://" + escapePath(where)
	}
	separator := "?"
	if strings.Contains(where, "?") {
		separator = "&"
	}
	return where + separator + option
}

func escapePath(path string) string {
	return strings.NewReplacer("&", "%26", ",", "%2C").Replace((&url.URL{Path: path}).EscapedPath())
}

// setKey parses the value of key. An empty one, as from an unset variable of a shell, must not mean "plain".
func (q *query) setKey(value string) (err error) {
	switch {
	case q.key != "":
		return errors.New("is given twice")
	case value == "":
		return errors.New("needs the path of a key file, or none")
	case strings.Contains(value, "AGE-SECRET-KEY-"):
		return errors.New("needs the path of a key file, not its content")
	case value == noKey:
		q.key = noKey
	default:
		q.key, err = filepath.Abs(value)
	}
	return err
}

func (q query) keyFile() string {
	if q.key == noKey {
		return ""
	}
	return q.key
}

// refuseForgottenKey refuses a target without a key if an earlier shipment had one. The target's own marker is not
// enough: whoever empties the target would get plain text.
func refuseForgottenKey(where, earlier string) error {
	if q, _ := parseQuery(where); q.key != "" || KeyOf(earlier) == "" {
		return nil
	}
	return fault.New(fault.Usage, "%s is encrypted, and no key was given", where).Keeping("nothing was sent").
		Remedy("give the key of the earlier shipments: --key %s\n"+
			"if you have emptied the target, and want it unencrypted, ship to %s", fault.Quote(KeyOf(earlier)),
			fault.Quote(addKey(WithoutKey(earlier), noKey)))
}
