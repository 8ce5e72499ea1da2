package transport

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
)

// LocalDir returns the absolute path of a local directory whose files can be used directly. It is "" for an encrypted
// one, for any other place, and for a bad name.
func LocalDir(where string) string {
	at, q, _ := parse(where)
	if q.keyFile() != "" {
		return ""
	}
	return at.dir
}

// TargetName returns the full name: the same for every spelling of a place, and independent of the working directory.
// A bad name is returned unchanged.
func TargetName(where string) string {
	at, _, err := parse(where)
	if err != nil {
		return where
	}
	return at.name
}

// CheckTarget returns the error that Open would return, without opening the place.
func CheckTarget(where string) error {
	_, _, err := parse(where)
	return err
}

// KeepOf returns the words that a URL has for prune: ?keep-daily=7&keep-monthly=12. Without one it is zero.
func KeepOf(where string) (retention.Keep, error) {
	q, err := parseQuery(where)
	return q.keep, err
}

// parse returns the location that a path or a URL names, and the options in the URL. The error is a usage error.
func parse(where string) (location, query, error) {
	at, q, err := locate(where)
	if err != nil {
		return location{}, query{}, fault.New(fault.Usage, "target %q", plain.WithoutPassword(where)).Because(err).
			Keeping("nothing was done").Remedy("%s", cmp.Or(fault.NextStep(err), fault.Text("give "+allForms())))
	}
	return at, q, nil
}

// locate is parse with the bare cause as its error.
func locate(where string) (at location, q query, err error) {
	name, _, isURL := strings.Cut(where, "://")
	kind, known := schemeNamed(name)
	switch {
	case where == "":
		return at, q, fmt.Errorf("the name is empty")
	case strings.ContainsRune(where, 0):
		return at, q, fmt.Errorf("contains a NUL byte")
	case !isURL && optionIn(where) != "" && !isDirectory(where):
		return at, q, &fault.Error{What: "a path has no options", Next: "write it as file:///path?" + optionIn(where)}
	case !isURL:
		dir, err := localPath(where)
		return localDirectory(dir), q, err
	case !known:
		return at, q, fmt.Errorf("unknown scheme %q", strings.ToLower(name))
	case strings.Contains(where, "#"):
		return at, q, fmt.Errorf("a '#' in the path must be written %%23")
	}
	// Only for these options: with another one, an earlier release may have stored backups under that name. It may
	// have with keep- too, but a prune would then remove what the target was meant to keep.
	if place, _, _ := strings.Cut(where, "?"); strings.Contains(place, "&patches=") || strayKeep.MatchString(place) {
		return at, q, wrongOption(errors.New("the first option follows a '?'; a '&' in the path is written %26"))
	}
	if q, err = parseQuery(where); err != nil {
		return at, q, wrongOption(err)
	}
	u, err := url.Parse(where)
	if err != nil {
		var uerr *url.Error // names the URL again, with a password that it may hold
		if errors.As(err, &uerr) {
			err = uerr.Err
		}
		if plain.WithoutPassword(where) != where { // the error may quote a part of it as a port
			err = errors.New("the URL is malformed; it must not contain credentials")
		}
		return at, q, err
	}
	if strings.ContainsRune(u.Path, 0) {
		return at, q, fmt.Errorf("contains a NUL byte")
	}
	if at, err = kind.locate(u, q.own); err != nil {
		if _, without := kind.locate(u, nil); without == nil {
			err = wrongOption(err)
		}
	}
	return at, q, err
}

// strayKeep matches a rule of retention that has become a part of a path.
var strayKeep = regexp.MustCompile(`[?&]keep-[a-z]+=`)

// optionIn returns the form of an option that a path seems to have, or "". Releases have accepted the other options
// as a part of a path.
func optionIn(path string) string {
	switch {
	case strings.Contains(path, "?key="):
		return "key=FILE"
	case strings.Contains(path, "?patches="), strings.Contains(path, "&patches="):
		return "patches=yes"
	case strayKeep.MatchString(path):
		return path[strayKeep.FindStringIndex(path)[0]+1:]
	}
	return ""
}

// wrongOption gives an error in the options of a URL a next step, unless it has one.
func wrongOption(err error) error {
	const next = "correct the option; the form is ?name=value&name=value, in quotes for a shell"
	return fault.New(nil, "").Because(err).Remedy("%s", cmp.Or(fault.NextStep(err), fault.Text(next)))
}

// query holds the options after the '?' of a URL.
type query struct {
	limitRate int64
	timeout   time.Duration
	keep      retention.Keep
	patches   *bool      // nil: the setting decides
	key       string     // an absolute path, noKey, or ""
	own       url.Values // those of the scheme
}

// apply returns the options for the place of the URL. Its rate replaces the rate for all places. Its timeout yields to
// that of the caller, for whom a person may be waiting.
func (q query) apply(o Options) Options {
	o.LimitRate = cmp.Or(q.limitRate, o.LimitRate)
	o.Timeout = cmp.Or(o.Timeout, q.timeout)
	return o
}

// parseQuery returns the options of a URL. A path has none.
func parseQuery(where string) (q query, err error) {
	where, options, has := strings.Cut(where, "?")
	name, _, isURL := strings.Cut(where, "://")
	if !has || !isURL {
		return q, nil
	}
	kind, _ := schemeNamed(name)
	q.own = url.Values{}
	for option := range strings.SplitSeq(options, "&") {
		if err := q.set(kind, option); err != nil {
			return q, fmt.Errorf("option %q after the '?': %w", plain.WithoutSecretValue(option), err)
		}
	}
	return q, nil
}

// set parses one name=value.
func (q *query) set(kind scheme, option string) (err error) {
	name, value, _ := strings.Cut(option, "=")
	if value, err = url.PathUnescape(value); err != nil {
		return err
	}
	switch {
	case name == "limit-rate":
		q.limitRate, err = ParseRate(value)
	case name == "patience":
		var timeout time.Duration
		if timeout, err = units.ParseDuration(value); err == nil && timeout <= 0 {
			err = errors.New("must be greater than 0")
		}
		q.timeout = cmp.Or(q.timeout, timeout)
	case name == "key":
		err = q.setKey(value)
	case name == "patches":
		var isOn bool
		if isOn, err = units.ParseSwitch(value); err == nil && q.patches != nil && *q.patches != isOn {
			err = errors.New("is given twice")
		}
		q.patches = &isOn
	case strings.HasPrefix(name, "keep-"):
		err = q.keep.Set(name, value)
	case slices.Contains(kind.options, name):
		q.own.Add(name, value)
	default:
		names := slices.Concat(kind.options, []string{"key", "limit-rate", "patches", "patience"})
		err = fmt.Errorf("the options are %s and keep-...; a '?' in the path is written %%3F",
			strings.Join(names, ", "))
	}
	return err
}

// localPath refuses names that look like host:/path of rsync and scp, and URLs with one slash.
func localPath(where string) (string, error) {
	before, after, ok := strings.Cut(where, ":")
	if !ok || strings.Contains(before, "/") {
		return filepath.Abs(where)
	}
	what := fmt.Sprintf("%q before the ':' looks like a host or a scheme", before)
	if _, known := schemeNamed(before); known {
		return "", fmt.Errorf("%s; a URL has two slashes after the ':'", what)
	}
	if !strings.HasPrefix(after, "/") {
		after = "/~/" + after
	}
	next := fmt.Sprintf("for a directory on another host, write sftp://%s%s\nfor a local directory, write ./%s",
		before, after, where)
	return "", &fault.Error{What: what, Next: next}
}

func isDirectory(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.IsDir()
}
