package transport

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

// vault is a kind of place that only this test knows: vault://shelf.
type vault struct {
	root   string
	opened []Options
	region string // of the last URL
}

// addVault adds the row of a vault to the table, for the duration of the test.
func addVault(t *testing.T) *vault {
	v, before := &vault{root: t.TempDir()}, schemes
	t.Cleanup(func() { schemes = before })
	schemes = append(slices.Clone(schemes), scheme{name: "vault", what: "a shelf", form: "vault://shelf",
		options: []string{"region"}, locate: v.locate})
	return v
}

func (v *vault) locate(u *url.URL, options url.Values) (location, error) {
	if u.Host == "" {
		return location{}, errors.New("no shelf is named")
	}
	shelf := strings.ToLower(u.Host)
	return location{name: "vault://" + shelf, open: func(o Options) backend.Place {
		v.opened, v.region = append(v.opened, o), options.Get("region")
		return backend.Dir(filepath.Join(v.root, shelf))
	}}, nil
}

func TestOneRowIsEnoughToShipToANewKindOfPlace(t *testing.T) {
	const where = "VAULT://Top?region=far%20north&limit-rate=2M&keep-last=3"
	require.ErrorContains(t, CheckTarget(where), `unknown scheme "vault"`)
	v, m := addVault(t), standard(t)
	shelf := filepath.Join(v.root, "top")
	require.NoError(t, os.Mkdir(shelf, 0o755))

	require.Equal(t, "vault://top", TargetName(where))
	require.Empty(t, LocalDir(where))
	keep, err := KeepOf(where)
	require.NoError(t, err)
	require.Equal(t, retention.Keep{Last: 3}, keep)
	require.Empty(t, v.opened, "parsing opens nothing")

	o := m.to(where)
	o.Connect.Timeout = time.Hour
	_, err = Ship(t.Context(), o)
	require.NoError(t, err)
	m.same(shelf)
	require.Len(t, v.opened, 1)
	require.NotNil(t, v.opened[0].Log)
	require.Equal(t, Options{LimitRate: 2 << 20, Timeout: time.Hour, WriteTimeout: 5 * time.Minute,
		Log: v.opened[0].Log, MayBegin: true}, v.opened[0])
	require.Equal(t, "far north", v.region)

	continued, err := Continue(t.Context(), ContinueOptions{Repository: backend.Dir(t.TempDir()),
		Data: m.g.Path(), Targets: []string{where}})
	require.NoError(t, err)
	require.Equal(t, where, continued)
}

func TestShipUsesTheTimeoutOfEachURL(t *testing.T) {
	for _, c := range []struct {
		name, where  string
		caller, want time.Duration
	}{
		{"the default", "vault://top", 0, defaultTimeout},
		{"that of the URL", "vault://top?patience=10m", 0, 10 * time.Minute},
		{"that of the caller comes first", "vault://top?patience=10m", time.Hour, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, m := addVault(t), standard(t)
			require.NoError(t, os.Mkdir(filepath.Join(v.root, "top"), 0o755))
			o := m.to(c.where)
			o.Connect.Timeout = c.caller
			_, err := Ship(t.Context(), o)
			require.NoError(t, err)
			require.Len(t, v.opened, 1)
			require.Equal(t, c.want, v.opened[0].Timeout)
		})
	}
}

func TestMessagesListTheRowsOfTheTable(t *testing.T) {
	const give = "give a directory, as a path or as file:///path, or a directory of another host as " +
		"sftp://user@host/path, or a bucket as s3://bucket/prefix"
	require.Equal(t, give, fault.Next(CheckTarget("vault://top")))
	require.Equal(t, "sftp://user@host/path or s3://bucket/prefix", RemoteForms())

	addVault(t)
	require.Equal(t, give+", or a shelf as vault://shelf", fault.Next(CheckTarget("vault://")))
	require.Equal(t, "sftp://user@host/path or s3://bucket/prefix or vault://shelf", RemoteForms())
	for where, says := range map[string]string{
		"vault://":                   "no shelf is named",
		"vault:/top":                 "a URL has two slashes",
		"vault://top?zone=1":         "options are region, key, limit-rate, patches, patience and keep-...",
		"vault://top?region=%zz":     "invalid URL escape",
		"sftp://bms2/x?region=north": "options are key, limit-rate, patches, patience and keep-...",
	} {
		err := CheckTarget(where)
		require.ErrorIs(t, err, fault.Usage, where)
		require.ErrorContains(t, err, says)
	}
}
