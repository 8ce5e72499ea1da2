package s3

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestEverySpellingHasOneName(t *testing.T) {
	for name, spellings := range map[string][]string{
		"s3://b": {"s3://b/", "S3://b//", "s3://b?archive=No"},
		"s3://b/a%20b/c": {"s3://b//a b//c/",
			"s3://b/a%20b/c?region=auto&profile=a%26b&storage-class=standard-ia&archive=1"},
		"s3://b/p?endpoint=https://store.invalid": {"s3://b/p?endpoint=Store.invalid",
			"s3://b/p/?endpoint=HTTPS://store.invalid:443/"},
		"s3://b?endpoint=http://%5B::1%5D:9000": {"s3://b?endpoint=http://[::1]:9000"},
	} {
		for _, spelling := range append(spellings, name) {
			at, err := parse(spelling)
			require.NoError(t, err)
			require.Equal(t, name, at.Name())
			again, err := parse(at.String())
			require.NoError(t, err)
			require.Equal(t, at, again)
		}
	}
}

func TestABadURLIsRefusedWithoutItsPassword(t *testing.T) {
	for where, says := range map[string]string{
		"s3://key:hunter2@b/p":                    "password",
		"s3://key:1/hunter2@b/p":                  "password",
		"s3://b?endpoint=key:hunter2@h":           "password",
		"s3://b?endpoint=https://key:a/hunter2@h": "password",
		"s3://b?endpoint=https://h?token=hunter2": "must have the form",
		"s3://b?endpoint=ftp://h":                 "must have the form",
		"s3:///p":                                 "name of a bucket",
		"s3://host:9000/b":                        "name of a bucket",
		"s3://b/a/../c":                           "must not contain",
		"s3://b?region=":                          "needs a value",
		"s3://b?region=a&region=b":                "more than once",
		"s3://b?storage-class=glacier":            "restore",
		"s3://b?storage-class=DEEP_ARCHIVE":       "restore",
		"s3://b?archive=maybe":                    "yes or no",
	} {
		_, err := parse(where)
		require.ErrorContains(t, err, says, where)
		require.NotContains(t, fault.Explain(err), "hunter2")
	}
}
