package s3

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport/s3/accesskey"
)

// keyedStore accepts the access keys that begin with its name, and remembers the last one that it has served.
type keyedStore struct {
	*s3test.Memory
	endpoint, served string
}

func startKeyedStore(t *testing.T, name string) *keyedStore {
	s := &keyedStore{Memory: s3test.StartMemory(t), endpoint: os.Getenv("AWS_ENDPOINT_URL")}
	s.With(func(c *s3test.Contents) {
		c.Objects["site/file"] = s3test.Object{Content: name}
		c.Intercept = func(r *s3test.Request) s3test.Fault {
			_, id, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
			id, _, _ = strings.Cut(id, "/")
			if !strings.HasPrefix(id, name) {
				return s3test.Fault{Status: http.StatusForbidden, Code: "InvalidAccessKeyId"}
			}
			s.served = id
			return s3test.Fault{}
		}
	})
	return s
}

func TestWhichKeyOpensATargetWithAStoredOne(t *testing.T) {
	const target = "s3://memory/site"
	first, second := startKeyedStore(t, "first"), startKeyedStore(t, "second")
	home := t.TempDir()
	config := filepath.Join(home, "zodbrepl.yaml")
	accesskey.Use(config)
	t.Cleanup(func() { accesskey.Use("") })
	owner, err := os.Stat(home)
	require.NoError(t, err)
	store := func(id string) {
		_, err := accesskey.Store(config, "s3://memory//site/?lock=5d",
			accesskey.Key{ID: id, Secret: "s", Endpoint: first.endpoint}, owner)
		require.NoError(t, err)
	}
	store("first-stored")

	// The profiles are those of ~/.aws, which the SDK locates before a test can change HOME.
	profiles := filepath.Join(home, "config")
	profile := "aws_secret_access_key = s\nendpoint_url = " + second.endpoint + "\naws_access_key_id = "
	require.NoError(t, os.WriteFile(profiles,
		[]byte("[default]\n"+profile+"second-default\n[profile p]\n"+profile+"second-p\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", profiles)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ENDPOINT_URL", "AWS_REGION"} {
		t.Setenv(name, "")
	}

	open := func(t *testing.T, where string) *Bucket {
		u, err := url.Parse(where)
		require.NoError(t, err)
		at, err := ParseURL(u, u.Query())
		require.NoError(t, err)
		b := New(at, Options{})
		t.Cleanup(func() { b.Close() })
		return b
	}
	keyOf := func(b *Bucket) (id string) {
		content, err := backend.ReadSmall(t.Context(), b, "file", 100)
		if err != nil {
			return err.Error()
		}
		s := map[string]*keyedStore{"first": first, "second": second}[string(content)]
		s.With(func(*s3test.Contents) { id = s.served })
		return id
	}

	for name, c := range map[string]struct{ query, id, endpoint, profile, want string }{
		"the stored one, not ~/.aws":       {want: "first-stored"},
		"the profile in the URL":           {query: "?profile=p", want: "second-p"},
		"the profile in the environment":   {profile: "p", want: "second-p"},
		"another account":                  {id: "first-pruner", endpoint: first.endpoint, want: "first-pruner"},
		"a mirror in the environment":      {id: "second-env", endpoint: second.endpoint, want: "second-env"},
		"a revoked key in the environment": {id: "revoked", endpoint: first.endpoint, want: "first-stored"},
		"the endpoint of another bucket":   {endpoint: second.endpoint, want: "first-stored"},
		"a target without a stored key":    {query: "?endpoint=" + second.endpoint, want: "second-default"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_ACCESS_KEY_ID", c.id)
			t.Setenv("AWS_ENDPOINT_URL", c.endpoint)
			t.Setenv("AWS_PROFILE", c.profile)
			require.Equal(t, c.want, keyOf(open(t, target+c.query)))
		})
	}

	t.Run("a key on trial has no fallback", func(t *testing.T) {
		defer accesskey.Try(target, accesskey.Key{ID: "mistyped", Secret: "s", Endpoint: first.endpoint})()
		require.Contains(t, keyOf(open(t, target)), "does not accept the credentials")
	})

	t.Run("an open bucket takes up a replaced key", func(t *testing.T) {
		b := open(t, target)
		require.Equal(t, "first-stored", keyOf(b))
		store("first-new")
		b.keys.read = time.Now().Add(-rereadEvery)
		require.Equal(t, "first-new", keyOf(b))
	})

	t.Run("a damaged file is an error that shows no secret", func(t *testing.T) {
		require.NoError(t, os.WriteFile(accesskey.Path(config, target), []byte("credential_process = hush"), 0o600))
		failure := keyOf(open(t, target))
		require.Contains(t, failure, "line 1 has an unknown")
		require.NotContains(t, failure, "hush")
	})
}
