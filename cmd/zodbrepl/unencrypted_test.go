package main

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
)

const plainRefusal = "would get the database in plain text"

// withBucket returns a site whose TARGET is a directory, and whose BUCKET is unused.
func withBucket(t *testing.T) (*offsite, *s3test.Memory) {
	s, store := newOffsite(t, "directory"), s3test.StartMemory(t)
	s.words["BUCKET"] = store.URL("site")
	return s, store
}

func requireEmptyBucket(t *testing.T, store *s3test.Memory) {
	t.Helper()
	store.With(func(c *s3test.Contents) { require.Empty(t, c.Objects) })
}

func TestABucketGetsItsFirstPlainTextOnlyByChoice(t *testing.T) {
	for i, c := range []struct {
		before, settings, line string
		code                   int
	}{
		{"", "", "ship -r repo --target BUCKET", 2},
		{"", "", "ship -r repo --target BUCKET --all", 2},
		{"", "", "backup A -r repo --target BUCKET", 2},
		{"", "", "check --preflight A -r repo --target BUCKET", 2},
		{"ship -r repo --target TARGET", "", "ship -r TARGET --target BUCKET", 2},
		{"", "targets: ['BUCKET', 'file://TARGET?key=none']", "backup", 2},
		{"", "", "ship -r repo --target TARGET", 0},
		{"", "", "ship -r repo --target BUCKET&key=none", 0},
		{"", "", "ship -r repo --target BUCKET --key none", 0},
		{"", "", "ship -r repo --target BUCKET --key keys/writer.key", 0},
		{"", "key: none\ntargets: ['BUCKET']", "backup", 0},
		{"", "key: none", "ship -r repo --target BUCKET", 0},
		{"", "targets: ['BUCKET&key=none']", "ship -r repo --target BUCKET", 0},
	} {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			s, store := withBucket(t)
			if s.run(0, "backup A -r repo"); c.settings != "" {
				s.configure(c.settings)
			}
			if c.before != "" {
				s.run(0, c.before)
			}
			for range 2 {
				if out := s.run(c.code, c.line); c.code != 0 {
					require.Contains(t, out, plainRefusal, c)
					requireEmptyBucket(t, store)
				}
			}
		})
	}
}

func TestARefusedBucketStopsNoOtherCopyAndCheckSaysWhatToChange(t *testing.T) {
	s, store := withBucket(t)
	s.configure("targets: ['BUCKET', 'TARGET']")
	s.run(2, "backup")
	s.requireRecovered("-r TARGET")
	require.Regexp(t, plainRefusal+"(?s).*key=none", s.run(2, "check"))

	live := s.start("backup --live")
	until(t, "the refusal", func() bool { return strings.Contains(live.stderr.String(), plainRefusal) })
	s.stop(live)
	requireEmptyBucket(t, store)
}

func TestAPlainBucketWithBackupsGoesOnWithoutTheChoice(t *testing.T) {
	s, _ := withBucket(t)
	s.run(0, "backup A -r repo --target BUCKET --key none")
	require.NoError(t, os.RemoveAll("repo/hints"))
	t.Setenv("ZODBREPL_KEY", "")
	s.upload(2, "second")
	require.Empty(t, s.run(0, "backup A -r repo --target BUCKET"))
	s.requireRecovered("-r BUCKET")
}

func TestANewTargetIsRefusedForAVariableThatGivesNoKey(t *testing.T) {
	for name, value := range map[string]string{"ZODBREPL_KEY": "", "ZODBREPL_KEY_FILE": "",
		"ZODBREPL_KEYFILE": "keys/writer.key", "ZODBREPL_KYE": "keys/writer.key"} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			t.Setenv(name, value)
			require.Regexp(t, plainRefusal+".*variable "+name+" is", s.run(2, "backup A -r repo --target TARGET"))
			require.Empty(t, s.stored("."))
			require.Empty(t, s.run(0, "ship -r repo --target out --key none"))
		})
	}
}

func TestPlainPrefixWithAKeyInItsNameIsRefusedOnlyIfItIsNew(t *testing.T) {
	s, store := withBucket(t)
	s.run(0, "backup A -r repo")
	for _, prefix := range []string{"site/key=k", "site%3Fkey%3Dk", "site:KEY=k", "site;key=k"} {
		s.words["STRAY"] = strings.Replace(s.words["BUCKET"], "/site", "/"+prefix, 1)
		for _, line := range []string{"ship -r repo --target STRAY", "ship --begin -r repo --target STRAY",
			"backup A -r repo --target STRAY", "backup A -r b/repo --target STRAY"} {
			require.Contains(t, s.run(2, line), "key= is part of", line)
		}
	}
	require.Contains(t, s.run(2, "check --preflight A -r repo --target STRAY"), "key= is part of")
	requireEmptyBucket(t, store)

	s.run(0, "ship -r repo --target BUCKET --key none")
	store.With(func(c *s3test.Contents) {
		for name, object := range c.Objects {
			c.Objects[strings.Replace(name, "site/", "site;key=k/", 1)] = object
		}
	})
	s.upload(2, "second")
	s.run(0, "backup A -r repo --target STRAY")
	s.requireRecovered("-r STRAY")
}

func TestPlainDirectoryWithAKeyInItsNameIsNotCreatedOnAdvice(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		const line = "backup A -r repo --target TARGET/site;key=k"
		for range 2 { // without and with a log
			out := s.run(1, line)
			require.Contains(t, out, "key= is part of")
			require.NotContains(t, out, "mkdir")
			s.run(0, "backup A -r repo")
		}
		require.NoError(t, os.Mkdir(s.dir+"/site;key=k", 0o750))
		require.Regexp(t, plainRefusal+".*key= is part of", s.run(2, line))
		s.run(0, line+" --key none")
	}, "directory", "sftp")
}

// printedMatch returns the first group of a pattern in an output.
func printedMatch(t *testing.T, output, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	require.NotNil(t, match, output)
	return match[1]
}

func TestPlainTargetsKeepWorkingWithTheFormsOfKeygen(t *testing.T) {
	s, _ := withBucket(t)
	s.backup()
	out := s.run(0, "keygen -o a&b")
	url := strings.Replace(printedMatch(t, out, `"(s3://.*)"`), "BUCKET/PREFIX", "memory/one", 1)
	require.NotContains(t, url, "&")
	s.configure("targets: ['TARGET', '" + url + "']")
	require.Empty(t, s.run(0, "backup"))
	line := printedMatch(t, out, `zodbrepl (ship --key '.*' --target '.*')`)
	require.Empty(t, s.run(0, strings.NewReplacer("BUCKET/PREFIX", "memory/two", "'", "").Replace(line)))
	s.requireRecovered("-r TARGET")
	s.requireRecovered("-r s3://memory/one --key a&b/recovery.key")
	s.requireRecovered("-r s3://memory/two --key a&b/recovery.key")
}

func (s *offsite) writeZEOConf() {
	require.NoError(s.t, os.WriteFile("zeo.conf", []byte("<filestorage 1>\npath "+site.Absolute(s.data)+
		"\nblob-dir "+site.Absolute(s.blobs)+"\n</filestorage>\n"), 0o600))
}

func TestPlainTargetsKeepWorkingWithTheFormsOfInit(t *testing.T) {
	s, _ := withBucket(t)
	s.backup()
	s.writeZEOConf()
	const line = "init zeo.conf -r repo --target TARGET --target BUCKET&patience=1m -o "
	out := s.run(0, line+"none.yaml --key none")
	require.Regexp(t, ` init .* --target 's3://\S*' --key none`, out)

	require.Regexp(t, plainRefusal+"(?s).*--encrypt.*--key none", s.run(2, line+"plain.yaml"))
	require.NoFileExists(t, "plain.yaml")

	url := printedMatch(t, s.run(1, line+"all.yaml --key keys/writer.key"), `("file://[^"]*\?key=none")`)
	edited := strings.Replace(string(s.read("all.yaml")), s.dir, url, 1)
	require.NoError(t, os.WriteFile("all.yaml", []byte(edited), 0o600))
	require.Empty(t, s.run(0, "ship --config all.yaml"))
}
