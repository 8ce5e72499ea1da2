package encrypted

import (
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

func keyText(t testing.TB, file string) string {
	b, err := os.ReadFile(filepath.Join("testdata", file))
	require.NoError(t, err)
	return string(b)
}

func readText(t *testing.T, text string) (*Key, error) {
	path := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return ReadKey(path)
}

func requireNoSecret(t *testing.T, k *Key, text string) {
	t.Helper()
	for _, secret := range []fmt.Stringer{k.metadata, k.metadata.Recipient(), k.data, k.dataTo} {
		require.False(t, strings.Contains(text, secret.String()[20:40]), "a key is in the text")
	}
}

func TestGenerateWritesTwoPrivateFilesAndReplacesNone(t *testing.T) {
	for _, lost := range []string{WriterFile, RecoveryFile} {
		keys := site{Dir: backend.Dir(t.TempDir() + "/new/keys/")}
		k, err := Generate(string(keys.Dir))
		require.NoError(t, err)
		require.Len(t, keys.stored(t), 2)
		require.NotContains(t, string(keys.stored(t)[WriterFile]), k.data.String())
		fi, err := os.Stat(keys.Path(lost))
		require.NoError(t, err)
		require.Equal(t, fs.FileMode(0o600), fi.Mode())
		require.ErrorIs(t, writeNew(keys.String(), lost, "of a run at the same time"), fs.ErrExist)

		require.NoError(t, os.Remove(keys.Path(lost)))
		before := keys.stored(t)
		_, err = Generate(keys.String())
		require.ErrorIs(t, err, fault.Usage)
		require.Equal(t, before, keys.stored(t))
	}
}

func TestKeysAreReadAsPeopleCopyThem(t *testing.T) {
	for _, file := range []string{WriterFile, RecoveryFile} {
		text := keyText(t, file)
		bare := regexp.MustCompile(`#.*\n`).ReplaceAllString(text, "")
		for how, copied := range map[string]string{
			"CRLF and BOM": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
			"UTF-16":       "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
			"indented":     strings.ReplaceAll(text, "\n", " \n\n\t\u00a0"),
			"no comments":  strings.TrimSpace(bare),
			"one line":     strings.ReplaceAll(bare, "\n", " "),
			"one field":    strings.ReplaceAll(text, "\n", " ") + "\n",
			"no line ends": strings.ReplaceAll(text, "\n", ""),
			"escaped":      strings.ReplaceAll(text, "\n", `\n`),
			"only CR":      strings.ReplaceAll(text, "\n", "\r"),
			"bare, joined": strings.ReplaceAll(bare, "\n", ""),
			"lower case":   strings.ToLower(text),
		} {
			k, err := readText(t, copied)
			require.NoError(t, err, how)
			require.Contains(t, text, "id "+k.ID(), how)
			require.Equal(t, file == RecoveryFile, k.CanRecover(), how)
		}
	}
}

func TestOtherFilesAreRefusedWithoutBeingQuoted(t *testing.T) {
	text := keyText(t, RecoveryFile)
	k, err := parseKey(text)
	require.NoError(t, err)
	for other, want := range map[string]string{
		"":                            "identities: 0",
		k.data.String():               "identities: 1",
		text + keyText(t, WriterFile): "identities: 3",
		text[:len(text)-2]:            "line 6 is incomplete",
		"key=" + k.data.String():      "line 1 is neither",
		fmt.Sprint(k.data, k.dataTo):  "the same key",
		strings.Repeat(text, 100):     "larger",

		strings.ReplaceAll(text[:len(text)-2], "\n", " "): "line 1 is incomplete",
		strings.Replace(text, "\nAGE", "\n# AGE", 1):      "identities: 1",
	} {
		_, err := readText(t, other)
		requireRefusal(t, err, want)
		requireNoSecret(t, k, fault.Explain(err))
	}
	for _, path := range []string{t.TempDir(), t.TempDir() + "/missing", text} {
		_, err := ReadKey(path)
		requireRefusal(t, err, "key")
		requireNoSecret(t, k, fault.Explain(err))
	}
}

func TestAKeyPrintsOnlyItsIDWhichCoversBothKeys(t *testing.T) {
	k, other := newSite(t).recoveryKey, newSite(t).recoveryKey
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%d"} {
		require.Equal(t, strings.Repeat("key "+k.ID(), 2), fmt.Sprintf(verb+verb, k, *k))
	}
	var log bytes.Buffer
	slog.New(slog.NewJSONHandler(&log, nil)).Info("", "err", k)
	require.Contains(t, log.String(), `"err":{}`)
	require.NotEqual(t, k.ID(), newKey(other.metadata, nil, k.dataTo).ID())
	require.NotEqual(t, k.ID(), newKey(k.metadata, nil, other.dataTo).ID())
}

func TestOnlyTheRecoveryKeyUnseals(t *testing.T) {
	s := newSite(t)
	sealed, err := s.writerKey.Seal([]byte("commit"))
	require.NoError(t, err)
	_, err = s.writerKey.Unseal(sealed)
	require.ErrorIs(t, err, backend.ErrSealed)
	plain, err := s.recoveryKey.Unseal(sealed)
	require.NoError(t, err)
	require.Equal(t, "commit", string(plain))
	for n := range sealed {
		_, err = s.recoveryKey.Unseal(sealed[:n])
		require.ErrorIs(t, err, fault.Corrupt)
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add(keyText(f, WriterFile))
	f.Add(keyText(f, RecoveryFile))
	f.Add("\ufeffage1 # \r\nAGE-SECRET-KEY-1")
	fixed := regexp.MustCompile(`^(the key in line \d+ is|line \d+ is|expected two|it has the same)[a-zX0-9 ,:()]+$`)
	f.Fuzz(func(t *testing.T, text string) {
		k, err := parseKey(text)
		if err != nil {
			require.Regexp(t, fixed, err.Error())
			return
		}
		writer, err := parseKey(fmt.Sprintf(writerText, k.ID(), k.purposeLine(), k.metadata, k.dataTo))
		require.NoError(t, err)
		require.Equal(t, k.ID(), writer.ID())
	})
}
