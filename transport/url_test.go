package transport

import (
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/sftp"
)

func TestNamesOfPlacesOnOtherHosts(t *testing.T) {
	for _, c := range []struct {
		where string
		want  sftp.Remote
		name  string // "": as where
	}{
		{"sftp://zope@bms2:2222/srv/increments",
			sftp.Remote{User: "zope", Host: "bms2", Port: "2222", Path: "/srv/increments"}, ""},
		{"sftp://bms2/srv", sftp.Remote{Host: "bms2", Path: "/srv"}, ""},
		{"sftp://bms2/", sftp.Remote{Host: "bms2", Path: "/"}, ""},
		{"sftp://bms2/~/increments", sftp.Remote{Host: "bms2", Path: "increments"}, ""},
		{"sftp://bms2/~", sftp.Remote{Host: "bms2", Path: "."}, "sftp://bms2/~"},
		{"sftp://bms2/~/", sftp.Remote{Host: "bms2", Path: "."}, "sftp://bms2/~"},
		{"sftp://bms2/~/../../etc", sftp.Remote{Host: "bms2", Path: "etc"}, "sftp://bms2/~/etc"},
		{"sftp://bms2/~zope/x", sftp.Remote{Host: "bms2", Path: "/~zope/x"}, ""},
		{"sftp://bms2//srv/../x/", sftp.Remote{Host: "bms2", Path: "/x"}, "sftp://bms2/x"},
		{"SFTP://BMS2.Example:022/a%20b%3F", sftp.Remote{Host: "BMS2.Example", Port: "22", Path: "/a b?"},
			"sftp://bms2.example:22/a%20b%3F"},
		{"sftp://[fe80::1]/x", sftp.Remote{Host: "fe80::1", Path: "/x"}, ""},
		{"sftp://[::1]:2222/x", sftp.Remote{Host: "::1", Port: "2222", Path: "/x"}, ""},
		{"sftp://a%40b@bms2/x", sftp.Remote{User: "a@b", Host: "bms2", Path: "/x"}, ""},
	} {
		t.Run(c.where, func(t *testing.T) {
			require.NoError(t, CheckTarget(c.where))
			require.Equal(t, c.want, remoteOf(t, c.where))
			require.Empty(t, LocalDir(c.where))
			if c.name == "" {
				c.name = c.where
			}
			require.Equal(t, c.name, TargetName(c.where))
		})
	}
}

func TestNamesThatAreNoPlacesOnOtherHosts(t *testing.T) {
	for _, c := range []struct{ name, where, says, next string }{
		{"a password", "sftp://zope:secret@bms2/x", "must not contain a password", "ssh-keygen"},
		{"an empty password", "sftp://zope:@bms2/x", "must not contain a password", "ssh-keygen"},
		{"a password with signs", "sftp://zope:se%zz@cret@bms2/x", "", ""},
		{"an empty user", "sftp://@bms2/x", "not a valid user name", ""},
		{"a user that would be an option", "sftp://-oX@bms2/x", "not a valid user name", ""},
		{"a host that would be an option", "sftp://-oX/x", "not a valid host name", ""},
		{"a user with a blank", "sftp://a%20b@bms2/x", "not a valid user name", ""},
		{"a user with a line feed", "sftp://a%0Ab@bms2/x", "not a valid user name", ""},
		{"no host", "sftp:///x", "host is missing", ""},
		{"no path", "sftp://bms2", "directory is missing", "sftp://host/srv/increments"},
		{"port 0", "sftp://bms2:0/x", "not a valid port", ""},
		{"a port too high", "sftp://bms2:65536/x", "not a valid port", ""},
		{"a port that is none", "sftp://bms2:ssh/x", "port", ""},
		{"a query", "sftp://bms2/x?y", "%3F", ""},
		{"a rate that is none", "sftp://bms2/x?limit-rate=fast", "limit-rate=fast", ""},
		{"no patience", "sftp://bms2/x?limit-rate=2M&patience=0s", "patience=0s", ""},
		{"a number that is none", "sftp://bms2/x?keep-last=all", "keep-last=all", ""},
		{"a word for prune that there is not", "sftp://bms2/x?keep-minutely=3", "unknown option keep-minutely", ""},
		{"a byte 0", "sftp://bms2/%00", "NUL byte", ""},
		{"one slash", "sftp:/bms2/x", "two slashes", ""},
		{"rsync's form", "zope@bms2:x", "looks like a host", "sftp://zope@bms2/~/x"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := CheckTarget(c.where)
			require.ErrorIs(t, err, fault.Usage)
			require.ErrorContains(t, err, c.says)
			require.Contains(t, fault.Next(err), c.next)
			require.NotContains(t, fault.Explain(err), "cret")
			require.Equal(t, c.where, TargetName(c.where))
		})
	}
}

func TestAURLHasOptionsForItsPlace(t *testing.T) {
	const where = "sftp://bms2/x?limit-rate=500K&patience=10m"
	require.Equal(t, "sftp://bms2/x", TargetName(where))
	require.Equal(t, "/mnt/a", LocalDir("file:///mnt/a?limit-rate=2M"))
	applied := func(where string, o Options) Options {
		_, q, err := parse(where)
		require.NoError(t, err)
		return q.apply(o)
	}
	require.Equal(t, Options{LimitRate: 500 << 10, Timeout: 10 * time.Minute}, applied(where, Options{LimitRate: 1}))
	keep, err := KeepOf("file:///mnt/a?keep-last=-1&limit-rate=2M&keep-within=14d")
	require.NoError(t, err)
	require.Equal(t, retention.Keep{Last: -1, Within: retention.Age{Days: 14}}, keep)
	require.Equal(t, time.Second, applied(where, Options{Timeout: time.Second}).Timeout,
		"a person waits for this command")
	require.Equal(t, Options{}, applied("/mnt/a?limit-rate=2M", Options{}), "a path has none")
}

// remoteOf returns the directory of a valid sftp URL.
func remoteOf(t *testing.T, where string) sftp.Remote {
	t.Helper()
	u, err := url.Parse(where)
	require.NoError(t, err)
	remote, err := sftp.ParseURL(u)
	require.NoError(t, err)
	return remote
}
