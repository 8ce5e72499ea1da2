package sftp

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"path"
	"strconv"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/transport/ssh"
)

// Remote is a directory on another host: sftp://user@host:port/absolute/path, or sftp://host/~/path below the home
// directory of the account.
type Remote struct {
	User, Host, Port string // User and Port are "" if the URL has none; then ssh's configuration provides them
	Path             string // absolute, or relative to the home directory
}

func (r Remote) host() ssh.Host { return ssh.Host{User: r.User, Name: r.Host, Port: r.Port} }

// String returns the URL.
func (r Remote) String() string {
	u := url.URL{Scheme: "sftp", Host: r.Host, Path: r.Path}
	if strings.Contains(r.Host, ":") {
		u.Host = "[" + r.Host + "]"
	}
	if r.Port != "" {
		u.Host = net.JoinHostPort(r.Host, r.Port)
	}
	if r.User != "" {
		u.User = url.User(r.User)
	}
	if !path.IsAbs(r.Path) {
		u.Path = path.Join("/~", r.Path)
	}
	u.RawPath = strings.ReplaceAll(u.EscapedPath(), "&keep-", "%26keep-") // else it is refused as a misplaced option
	return u.String()
}

// ParseURL returns the directory that an sftp URL names; the query is left to the caller. The host stays as it is
// written: an alias of ssh's configuration is matched with its capital letters.
func ParseURL(u *url.URL) (Remote, error) {
	r := Remote{User: u.User.Username(), Host: u.Hostname(), Port: u.Port()}
	_, password := u.User.Password()
	rest, home := strings.CutPrefix(u.Path, "/~")
	switch {
	case password:
		return r, fault.New(nil, "a URL must not contain a password: process lists and logs would show it").
			Remedy("remove the password, and set up a key: ssh-keygen, then ssh-copy-id")
	case u.User != nil && !ssh.ValidName(r.User):
		return r, fmt.Errorf("%q is not a valid user name", r.User)
	case r.Host == "":
		return r, fmt.Errorf("the host is missing")
	case !ssh.ValidName(r.Host):
		return r, fmt.Errorf("%q is not a valid host name", r.Host)
	case u.Path == "":
		return r, fault.New(nil, "the directory is missing").
			Remedy("add its path: sftp://host/srv/increments, or sftp://host/~/increments below the home directory")
	}
	if r.Port != "" {
		n, err := strconv.ParseUint(r.Port, 10, 16)
		if err != nil || n == 0 {
			return r, fmt.Errorf("%q is not a valid port", r.Port)
		}
		r.Port = strconv.FormatUint(n, 10)
	}
	r.Path = path.Clean(u.Path)
	if home && (rest == "" || rest[0] == '/') {
		r.Path = cmp.Or(strings.TrimPrefix(path.Clean("/"+rest), "/"), ".")
	}
	return r, nil
}
