package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
)

// advisorOf returns the advisor of a command line.
func advisorOf(t *testing.T, line string) app.Advisor {
	r, err := app.NewRequest(t.Context(), strings.Fields("zodbrepl "+line), io.Discard, io.Discard)
	require.NoError(t, err)
	return r.Options.Advisor()
}

func TestTheCommandsOfANextStepGetTheOptionsOfTheRunThatFailed(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	t.Chdir(dir)
	said(t, 0, "keygen -o keys")
	for _, name := range []string{"own", "share"} {
		require.NoError(t, os.Mkdir(name, 0o755))
	}
	require.NoError(t, grow("Data.fs", true, 1, 300, "", false))
	said(t, 0, "backup -f Data.fs -r own --target share")
	said(t, 0, "watch --once -f standby.fs --from share")
	require.NoError(t, os.WriteFile("z", []byte("storages:\n"+
		"  main: {data: /a.fs, repository: /own, targets: ['s3://b/p?region=x'], key: "+dir+"/keys/writer.key}\n"+
		"  standby: {data: standby.fs, repository: /unused, from: share}"), 0o644))
	const (
		backup   = "backup -f /srv/Data.fs -r /backups --blobs /blobs --target /t,/u"
		recovery = "recover -r /share -o out.fs"
		main     = " --config @/z --storage main"
		bucket   = "'s3://b/p?region=x&key=@/keys/writer.key'"
	)
	for name, c := range map[string]struct{ run, suggested, want string }{
		"the paths":              {backup, "backup --full", " -f /srv/Data.fs -r /backups --blobs /blobs"},
		"the targets":            {backup, "ship --anew", " -r /backups --target /t --target /u"},
		"the same recovery":      {recovery + " --discard", "recover --at 03f6", " -r /share -o out.fs --discard"},
		"a value like an option": {recovery, "recover --at -r", " -r /share -o out.fs"},
		"never the live Data.fs": {backup, "recover --at 03f6", " -r /backups -o FILE"},
		"only blobs":             {backup, "recover -r /x --blobs b", ""},
		"it has all":             {backup, "list -r /x", ""},
		"it takes arguments":     {backup, "diff /t DATA.FS", "diff /t /srv/Data.fs"},
		"a copy is no place":     {recovery, "backup --full", ""},
		"an adoption needs the targets": {backup, "backup --adopt",
			" --target /t --target /u -f /srv/Data.fs -r /backups --blobs /blobs"},
		"placeholders": {backup, "promote --data DATA.FS -r REPOSITORY",
			"promote --data /srv/Data.fs -r /backups --blobs /blobs"},
		"only the operator knows the new master": {backup, "rejoin",
			" -f /srv/Data.fs --from REPOSITORY --blobs /blobs"},
		"another copy": {backup, "repair -r /backups --from OTHER",
			"repair -r /backups --from /t"},
		"the repository of the run":  {"log -r /x", "repair -r REPOSITORY", "repair -r /x --from OTHER"},
		"the copy for a target":      {backup, "repair -r /t", " --from /backups"},
		"the hints know the Data.fs": {"verify -r own", "backup --full", " -f @/Data.fs -r own"},
		"the hints know the targets": {"verify -r own", "ship", " -r own --target @/share"},
		"the state knows the source": {"status -f standby.fs", "watch", " --from @/share -f @/standby.fs"},
		"a standby does not back up": {"status -f standby.fs -r own", "backup", ""},
		"the SSH command": {"list -r sftp://h/x --ssh-command ssh", "verify",
			" -r sftp://h/x --ssh-command ssh"},

		"a configuration":                        {"backup" + main, "backup --full", main},
		"the configured Data.fs, with its hooks": {"backup" + main, "promote --data /a.fs", main},
		"a backup apart":                         {"backup" + main, "backup -f /a.fs -r EMPTY-DIR", ""},
		"another Data.fs":                        {"backup" + main, "promote --data /b.fs", ""},
		"a repair of another database":           {"verify" + main, "repair --storage standby", " --config @/z"},
		"another repository":                     {"backup" + main, "log -r /x", ""},
		"what the configuration knows": {"backup" + main, "promote --data DATA.FS --from /x",
			"promote --from /x" + main},
		"a target of the command line": {"ship --key none --target /t" + main, "ship --anew",
			" --target /t --key none" + main},
		"a repository of the command line":    {"prune -r /t --key none" + main, "verify", " -r /t --key none" + main},
		"the options and the key of a target": {"backup" + main, "log -r s3://b/p", "log -r " + bucket},
		"no repair of Data.fs": {"backup" + main, "repair -r REPOSITORY",
			"repair -r /own --from " + bucket + " --key RECOVERY.KEY"},
		"no key for the own repository": {"backup" + main, "ship -r /x --target REPOSITORY",
			"ship -r /x --target /own --key none"},
		"not from a repository to itself": {"status" + main, "ship -r REPOSITORY --target /own", " --key none" + main},
		"none is only for that target":    {"ship --key none --target /t" + main, "backup", main},
		"a key that decrypts": {"backup" + main, "drill -r s3://b/p",
			"drill -r " + bucket + " --key RECOVERY.KEY"},
		"no recovery.key for a backup":        {"verify --key keys/recovery.key" + main, "backup", main},
		"no file of a standby for the master": {"watch --config z --storage standby", "backup", " --storage standby"},
	} {
		t.Run(name, func(t *testing.T) {
			words := strings.Fields(c.suggested)
			if c.want == "" || c.want[0] == ' ' { // it only adds options
				c.want = c.suggested + c.want
			}
			a := advisorOf(t, strings.ReplaceAll(c.run, "@", dir))
			got := fault.FromParts([][]string{{""}, words}).Map(a.Complete)
			line, _, _ := strings.Cut(got.String(), "\n") // the others explain the placeholders
			require.Equal(t, "zodbrepl "+c.want, strings.ReplaceAll(line, dir, "@"))
		})
	}
}

func TestTheWordsOfANextStepDoNotDecideWhatIsCompleted(t *testing.T) {
	for _, words := range []string{"%s", "from now on run %s and wait", "on this host: %s; there: zodbrepl backup"} {
		err := advisorOf(t, "list -r /x").Explain(fault.New(nil, "failed").Remedy(words, fault.Run("verify")))
		require.Equal(t, fmt.Sprintf(words, "zodbrepl verify -r /x"), fault.Next(err))
	}
}

// textsOfTheProgram returns every text of the sources that has a command line, with a word for each verb.
func textsOfTheProgram(t *testing.T) (texts map[string]string) {
	texts = make(map[string]string)
	var text func(ast.Expr) string
	text = func(e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BasicLit:
			if s, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
				return s
			}
		case *ast.BinaryExpr:
			return text(e.X) + text(e.Y)
		}
		return "WORD"
	}
	verb := regexp.MustCompile(`%(\[\d\])?[a-z]|\{[a-z]+\}`)
	require.NoError(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
			strings.HasPrefix(path, "../../scripts") {
			return err
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, 0)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			if !ok {
				return true
			}
			s := text(e)
			if call, ok := e.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "fault.Run" {
				s = "zodbrepl"
				for _, arg := range call.Args {
					s += " " + text(arg)
				}
			}
			if strings.Contains(s, "zodbrepl ") {
				texts[files.Position(e.Pos()).String()] = verb.ReplaceAllString(s, "WORD")
			}
			return s == "WORD"
		})
		return nil
	}))
	require.Greater(t, len(texts), 100)
	return texts
}

// suggested matches a command with its options and their values. What follows is the rest of a sentence.
var suggested = regexp.MustCompile(`zodbrepl ([a-z-]+)((?: +--?[a-z][a-z-]*(?: [^-\s,;:)][^\s,;)]*)?)+)`)

// commandsOfTheProgram calls check with each command in the sources that has options, and with their names.
func commandsOfTheProgram(t *testing.T, check func(where string, c *app.Command, options []string)) {
	for where, text := range textsOfTheProgram(t) {
		for _, m := range suggested.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1) {
			if c := app.FindCommand(m[1]); c != nil && c.Name != "repozo" {
				var options []string
				for _, option := range regexp.MustCompile(` --?([a-z][a-z-]*)`).FindAllStringSubmatch(m[2], -1) {
					options = append(options, option[1])
				}
				check(where, c, options)
			}
		}
	}
}

// A command that names the place of its work does not read the configuration, and needs all of its options.
func TestTheCommandsInTheTextsAreWhole(t *testing.T) {
	commandsOfTheProgram(t, func(where string, c *app.Command, options []string) {
		has := func(name string) bool { return slices.Contains(options, name) }
		if !slices.ContainsFunc([]string{"data", "f", "repository", "r", "from"}, has) {
			return
		}
		for _, f := range flagsOf(c) {
			if f, ok := f.(app.Needed); ok && !slices.ContainsFunc(f.Names(), has) {
				t.Errorf("%s: zodbrepl %s %s lacks --%s", where, c.Name, options, f.Name)
			}
		}
	})
}

// The options in the texts are those of their commands.
func TestTheOptionsInTheTextsExist(t *testing.T) {
	commandsOfTheProgram(t, func(where string, c *app.Command, options []string) {
		for _, option := range options {
			if option != "help" && app.FindFlag(flagsOf(c), option) == nil {
				t.Errorf("%s: %s has no option %s", where, c.Name, option)
			}
		}
	})
}
