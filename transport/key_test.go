package transport

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/transport/encrypted"
)

func TestAKeyDoesNotChangeWhichTargetIsMeant(t *testing.T) {
	const key = "/etc/keys & more, 100%?#/writer.key"
	for _, where := range []string{"/mnt/a b?c#d%", "relative", "file:///mnt/zodb?keep-last=2", "sftp://bms2/zodb",
		"s3://bucket/site?endpoint=http://127.0.0.1:1"} {
		keyed := WithKey(where, key)
		require.Equal(t, key, KeyOf(keyed))
		require.Equal(t, TargetName(where), TargetName(keyed))
		require.Empty(t, LocalDir(keyed), "its files cannot be used directly")
		require.Equal(t, keyed, WithKey(keyed, "/other.key"))
		require.Equal(t, keyed, plain.WithoutPassword(keyed))
		require.Empty(t, KeyOf(WithoutKey(keyed)))
	}
	require.Equal(t, "/mnt/zodb", LocalDir(WithKey("file:///mnt/zodb?key=none", key)))
}

func TestAKeyIsNeverIgnored(t *testing.T) {
	m, dir, keys := standard(t), t.TempDir(), t.TempDir()
	_, err := encrypted.Generate(keys)
	require.NoError(t, err)
	key := filepath.Join(keys, encrypted.WriterFile)
	for _, where := range []string{dir + "?key=" + key, "file://" + dir + "?key=", "file://" + dir + "?key",
		WithKey(dir, key) + "&key=none", WithKey(dir, key+".missing"), WithKey(string(m.repo), key)} {
		require.ErrorIs(t, m.shipAsCommand(where), fault.Usage, where)
	}
	sent, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, sent)
}

func TestACredentialInAURLIsRefusedAndNotRepeated(t *testing.T) {
	for _, where := range []string{"s3://id:hush@bucket/site", "s3://id:hush/hush+@bucket/site",
		"s3://id:12/hush@bucket/site", "s3://bucket/site?secret-access-key=hush", "s3://bucket?session_token=hush",
		"s3://bucket?endpoint=https://id:hush/hush@store.example", "s3://bucket?endpoint=id:hush@store.example",
		"file:///mnt/zodb?key=AGE-SECRET-KEY-1hush"} {
		err := CheckTarget(where)
		require.ErrorIs(t, err, fault.Usage, where)
		require.NotContains(t, err.Error()+fault.Next(err), "hush")
	}
}
