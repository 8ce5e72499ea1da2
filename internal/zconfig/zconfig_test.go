package zconfig

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func only(variable string) func(string) (string, bool) {
	return func(name string) (string, bool) { return "/data", name == variable }
}

// storagesOf reads main as /etc/zeo.conf, and part as every file named part.
func storagesOf(main, part string) ([]Storage, error) {
	p := parser{env: only("DATA"), load: func(path string) ([]byte, error) {
		switch {
		case path == "/etc/zeo.conf":
			return []byte(main), nil
		case filepath.Base(path) == "part":
			return []byte(part), nil
		}
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}}
	root, err := p.read("/etc/zeo.conf")
	if err != nil {
		return nil, err
	}
	return root.Storages()
}

func withPath(path string) string { return "<filestorage>\npath " + path + "\n</filestorage>\n" }

var accepted = []struct{ name, main, part, want string }{
	{"defines in any case", "%define Var /v\n<FileStorage One>\nPATH $VAR/a$$\nBlob-Dir ${var}b\n</filestorage>", "",
		"filestorage one /v/a$ /vb []"},
	{"a file from Windows", "\ufeff<filestorage>\r\n path /a b # c\r\n</filestorage>\r\n", "",
		"filestorage /a b # c []"},
	{"an unset variable that no path needs", "<zeo>\naddress $(PORT)\n</zeo>\n" + withPath("$(DATA)/a"), "",
		"filestorage /data/a []"},
	{"an include shares the defines", "%include 100%/part\n" + withPath("$a"), "%define a /a", "filestorage /a []"},
	{"wrappers", "%import zc.zlibstorage\n<zlibstorage x>\n<blobstorage y>\nblob-dir /b\n%include file:///part\n" +
		"</blobstorage>\n</zlibstorage>", withPath("/a"), "filestorage x /a /b []"},
	{"an unknown wrapper", "<zodb_db m>\n<s3>\n" + withPath("/a") + "</s3>\n</zodb_db>", "", "filestorage m /a [s3]"},
	{"other storages of Zope", "<environment/>\n<zodb_db a>\n<relstorage>\n<mysql/>\n</relstorage>\n</zodb_db>\n" +
		"<zodb_db b>\n<temporarystorage/>\n</zodb_db>\n<zodb_db c>\n<pgjsonb/>\n</zodb_db>", "",
		"relstorage a [] pgjsonb c []"},
	{"an unknown storage of ZEO", "<zeo/>\n<eventlog>\n<logfile/>\n</eventlog>\n<neo 2/>", "", "neo 2 []"},
}

func TestStoragesAreFound(t *testing.T) {
	for _, c := range accepted {
		all, err := storagesOf(c.main, c.part)
		require.NoError(t, err, c.name)
		got := ""
		for _, st := range all {
			got += fmt.Sprintln(st.Type, st.Name, st.Data.Text, st.Blobs.Text, st.Wrappers)
		}
		require.Equal(t, c.want, strings.Join(strings.Fields(got), " "), c.name)
	}
}

func TestARefusalSaysWhereAndWhy(t *testing.T) {
	doubling := "%define a0 x\n"
	for i := range 60 {
		doubling += fmt.Sprintf("%%define a%d $a%d$a%[2]d\n", i+1, i)
	}
	for _, c := range []struct{ main, part, want string }{
		{"\n<a>", "", "zeo.conf:2: <a> is not closed"},
		{"<a>\n</b>", "", "zeo.conf:2: </b> does not close <a> of line 1"},
		{"<a>\n%include part", "</a>", "/etc/part:1: </a> closes no section"},
		{"<a b c>", "", "<TYPE NAME>"},
		{"a $DATA", "", "is written $(DATA)"},
		{"a ${b", "", "'$' must begin"},
		{"%define a 1\n%define A 2", "", "A is already defined at /etc/zeo.conf:1"},
		{"%define a $(NONE)\n" + withPath("$a/x"), "", "zeo.conf:3: the environment variable NONE is not set"},
		{"%include $(NONE)part", "", "NONE is not set"},
		{"<filestorage/>", "", "has no path"},
		{withPath("/a\npath /b"), "", "zeo.conf:3: path is given twice"},
		{"<blobstorage>\nblob-dir /b\n" + withPath("/a\nblob-dir /c") + "</blobstorage>", "", "another blob-dir"},
		{"FS30\x00", "", "not a text file"},
		{"%include ../gone", "", "zeo.conf:1: %include: open /gone"},
		{"%include http://localhost/part", "", "only local files"},
		{"%include //host/part", "", "only local files"},
		{"%include package:site:part", "", "only local files"},
		{"%include part", "%include zeo.conf", "part:1: /etc/zeo.conf includes itself"},
		{"%include part", "%include deeper/part", "nested more than 16 deep"},
		{strings.Repeat("%include part\n", 257), "", ":257: the configuration has more than 256 includes"},
		{"%include part\n%include part", strings.Repeat("#", maxBytes/2), "more than 1048576 bytes"},
		{strings.Repeat("<a>\n", 33), "", ":33: sections are nested more than 32 deep"},
		{doubling, "", "substitutions insert more than"},
	} {
		_, err := storagesOf(c.main, c.part)
		require.ErrorContains(t, err, c.want)
		require.ErrorIs(t, err, fault.Usage)
	}
}

func TestAFIFOIsRefusedWithoutWaiting(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zeo.conf")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	_, err := Read(path, only(""))
	require.ErrorContains(t, err, "not a regular file")
}

func TestTheFilesOfTheUsualToolsAreFound(t *testing.T) {
	root := filepath.Join(t.TempDir(), "[a]")
	want := []string{root + "/app/etc/zope.conf", root + "/opt/plone/site/parts/zeoserver/etc/zeo.conf",
		root + "/srv/site/backend/instance/etc/zope.conf", root + "/srv/zeo/zeo.conf"}
	for _, path := range append([]string{root + "/app/etc/zeo.conf", root + "/app/etc/relstorage.conf"}, want...) {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, nil, 0o644))
	}
	require.Equal(t, want, OnHost(root, only("")))
	require.Equal(t, []string{root + "/app/etc/zeo.conf"}, InProject(root+"/app", only("ZEO_ADDRESS")))
	require.Equal(t, []string{root + "/app/etc/relstorage.conf"}, InProject(root+"/app", only("RELSTORAGE_DSN")))
}

func FuzzRead(f *testing.F) {
	for _, c := range accepted {
		f.Add(c.main, c.part)
	}
	f.Fuzz(func(t *testing.T, main, part string) {
		all, err := storagesOf(main, part)
		if err != nil {
			require.ErrorIs(t, err, fault.Usage)
			require.NotEmpty(t, fault.Next(err))
		}
		for _, st := range all {
			require.Equal(t, st.Type == FileStorage, st.Data.Text != "")
			require.Empty(t, st.Data.Unset+st.Blobs.Unset)
			require.LessOrEqual(t, len(st.Data.Text), maxBytes+maxSubstituted)
		}
	})
}
