package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

func (s *offsite) replaceFirst(file, old, with string) {
	require.NoError(s.t, os.WriteFile(file, []byte(strings.Replace(string(s.read(file)), old, with, 1)), 0o600))
}

func TestInitRunsAgainWithoutTheKeyInTheURL(t *testing.T) {
	s, _ := withBucket(t)
	s.writeZEOConf()
	const line = "init zeo.conf -r repo -o i.yaml --target "
	url := site.Parse(s.words["BUCKET"]).WithKeyFirst(site.Absolute("keys/writer.key"))
	s.run(0, line+url)
	for _, target := range []string{"BUCKET", url} {
		out := s.run(0, line+target)
		require.Regexp(t, ` init .* --target 's3://\S*keys/recovery.key`, out)
	}
	s.run(2, line+"BUCKET&key=none")
}

func TestInitRunsAgainAfterItsAdviceToStayPlain(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.writeZEOConf()
	const line = "init zeo.conf -r repo -o i.yaml --target TARGET --key keys/writer.key"
	s.replaceFirst("i.yaml", s.dir, printedMatch(t, s.run(1, line), `("file://[^"]*\?key=none")`))
	require.Regexp(t, ` init .* --target 'file://\S*key=none'`, s.run(0, line))
	s.run(0, "watch --once B --config i.yaml --storage main")
}

func TestFromTakesTheKeyOfItsTargetUnlessItHasAnother(t *testing.T) {
	for name, c := range map[string]struct{ inURL, setting, before string }{
		"target":  {"recovery", "", ""},
		"setting": {"writer", "key: keys/recovery.key", ""},
		"state":   {"writer", "", " --key keys/recovery.key"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.run(0, "backup A -r repo --target TARGET --key keys/writer.key")
			s.configure("from: TARGET\ntargets: ['file://TARGET?key=keys/" + c.inURL + ".key']\n" + c.setting)
			s.run(0, "watch --once B --storage main"+c.before)
			s.upload(2, "second")
			s.run(0, "backup")
			s.run(0, "watch --once B --storage main")
		})
	}
}

func TestInitWritesTheKeyOfTheEnvironment(t *testing.T) {
	s, _ := withBucket(t)
	s.writeZEOConf()
	t.Setenv("ZODBREPL_KEY", "keys/writer.key")
	s.run(0, "init zeo.conf -r repo -o i.yaml --target BUCKET")
	require.NoError(t, os.Unsetenv("ZODBREPL_KEY"))
	s.run(0, "backup --config i.yaml")
	s.requireRecovered("-r BUCKET --key keys/recovery.key")
}

func TestMistakesWithAKeyGetTheirOwnNextStep(t *testing.T) {
	for name, c := range map[string]struct {
		code       int
		line, want string
	}{
		"standby": {0, "init zeo.conf -r repo -o i --target BUCKET&key=keys/writer.key", ` init .*/recovery.key`},
		"stray":   {2, "init zeo.conf -r repo -o i --target STRAY", `plain text: key= is part of`},
		"dash":    {2, "list -r TARGET --key -", "/dev/stdin"},
		"unknown": {2, "list -r BUCKET&kye=k", "correct the option"},
		"empty":   {2, "list -r BUCKET&lock=", "correct the option"},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := withBucket(t)
			s.writeZEOConf()
			s.words["STRAY"] = strings.Replace(s.words["BUCKET"], "/site", "/site;key=k", 1)
			require.Regexp(t, c.want, s.run(c.code, c.line))
		})
	}
}

func TestAnyUnknownVariableWithKeyIsMisspelt(t *testing.T) {
	for name, warns := range map[string]bool{"ZODBREPL_WRITER_KEY": true, "ZODBREPL_ENCRYPTION_KEY": true,
		"ZODB_REPL_KEY": true, "ZODBREPL_AES_KEY": true, "ZODBREPL_TLS_KEY": false, "ZODBREPL_ZEO_KEY_FILE": false,
		"ZODBREPL_ACCEPT_NEW_HOST_KEY": false, "OTHER_KEY": false} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "k")
			require.Equal(t, warns, strings.Contains(app.WhyKeyIsMissed(site.Parse("/target")), name))
		})
	}
}

func TestInitAppendsToAFileInUTF16(t *testing.T) {
	s := newOffsite(t, "directory")
	s.writeZEOConf()
	little, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("jobs: 2\r\n")
	big, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String("jobs: 2\n")
	for _, old := range []string{little, big} {
		require.NoError(t, os.WriteFile("i.yaml", []byte(old), 0o600))
		s.run(0, "init zeo.conf -r repo -o i.yaml")
		require.True(t, strings.HasPrefix(string(s.read("i.yaml")), "jobs: 2\n"))
	}
}
