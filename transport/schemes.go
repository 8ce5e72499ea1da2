package transport

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/transport/s3"
	"zodbrepl/transport/sftp"
)

// schemes lists the kinds of places. Parsing, canonical names, opening and the messages that list URLs all read this
// table. A new kind is a package whose Place passes placetest, and a row here.
var schemes = []scheme{
	{name: "file", what: "a directory, as a path or", form: "file:///path", local: true, locate: locateFile},
	{name: "sftp", what: "a directory of another host", form: "sftp://user@host/path", locate: locateSFTP},
	{name: "s3", what: "a bucket", form: "s3://bucket/prefix", options: s3.URLOptions, locate: locateS3},
}

// scheme is one kind of place.
type scheme struct {
	name       string   // before "://", in lower case
	what, form string   // for messages: "give <what> as <form>"
	local      bool     // a path is the usual spelling, so help texts omit the form
	options    []string // names that the query may have besides those of all schemes
	// locate validates a URL, without I/O. options has the values of the scheme's own options. An error may carry a
	// next step, and must not quote a secret.
	locate func(u *url.URL, options url.Values) (location, error)
}

// location is a place that has not been opened.
type location struct {
	// name is the same for every spelling and in every working directory. Hints and locks are stored under it, so it
	// must not change between releases.
	name string
	dir  string // the absolute path of a directory on this host; "" for every other place
	// open does no I/O. The options have their defaults, and the place must obey their limits.
	open func(Options) backend.Place
}

// schemeNamed returns the row of a scheme, in any case of letters.
func schemeNamed(name string) (scheme, bool) {
	i := slices.IndexFunc(schemes, func(s scheme) bool { return s.name == strings.ToLower(name) })
	if i < 0 {
		return scheme{}, false
	}
	return schemes[i], true
}

// RemoteForms returns the forms of the URLs of places that are not on this host, for help texts:
// "sftp://user@host/path". Several are joined by "or".
func RemoteForms() string {
	var forms []string
	for _, s := range schemes {
		if !s.local {
			forms = append(forms, s.form)
		}
	}
	return strings.Join(forms, " or ")
}

// allForms describes every way to name a place.
func allForms() string {
	var forms []string
	for _, s := range schemes {
		forms = append(forms, s.what+" as "+s.form)
	}
	return strings.Join(forms, ", or ")
}

func locateFile(u *url.URL, _ url.Values) (location, error) {
	switch {
	case u.User != nil || u.Host != "" && u.Host != "localhost":
		return location{}, fmt.Errorf("file URL with a host, %q: a file URL must name a local directory",
			u.Host)
	case !strings.HasPrefix(u.Path, "/"):
		return location{}, fmt.Errorf("file URL without an absolute path")
	}
	return localDirectory(filepath.Clean(u.Path)), nil
}

// localDirectory returns the location of an absolute, clean path.
func localDirectory(dir string) location {
	return location{name: dir, dir: dir, open: func(o Options) backend.Place {
		limits := backend.Limits{Read: o.Timeout, Write: o.WriteTimeout}
		return limited(backend.Answering(backend.Dir(dir), limits), o.LimitRate)
	}}
}

func locateSFTP(u *url.URL, _ url.Values) (location, error) {
	remote, err := sftp.ParseURL(u)
	if err != nil {
		return location{}, err
	}
	canonical := remote
	canonical.Host = strings.ToLower(remote.Host)
	return location{name: canonical.String(), open: func(o Options) backend.Place {
		return sftp.New(remote, o.forSSH())
	}}, nil
}

func locateS3(u *url.URL, options url.Values) (location, error) {
	bucket, err := s3.ParseURL(u, options)
	if err != nil {
		return location{}, err
	}
	return location{name: bucket.Name(), open: func(o Options) backend.Place {
		return s3.New(bucket, s3.Options{Timeout: o.Timeout, WriteTimeout: o.WriteTimeout, LimitRate: o.LimitRate,
			MayBegin: o.MayBegin, Log: o.Log})
	}}, nil
}
