package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestTheCommandsOfANextStepGetTheOptionsOfTheRunThatFailed(t *testing.T) {
	backup := advisor{data: "/srv/Data.fs", repository: "/backups", blobs: "/srv/my blobs"}
	recovery := advisor{data: "out.fs", copy: "/share", recovery: &recoveryAdvice{output: "out.fs"}}
	for name, c := range map[string]struct {
		of      advisor
		command fault.Command
		want    string
	}{
		"a command": {backup, fault.Run("backup", "--adopt"),
			"backup --adopt -f /srv/Data.fs -r /backups --blobs '/srv/my blobs'"},
		"the same one": {recovery, fault.Run("recover", "--at", "03f6"), "recover --at 03f6 -r /share -o out.fs"},
		"never the live Data.fs": {backup, fault.Run("recover", "-r", "/a b", "--at", "03f6"),
			"recover -r '/a b' --at 03f6 -o FILE"},
		"a value like an option": {recovery, fault.Run("recover", "--at", "-r"),
			"recover --at -r -r /share -o out.fs"},
		"only blobs":         {backup, fault.Run("recover", "-r", "/x", "--blobs", "b"), "recover -r /x --blobs b"},
		"it has all":         {backup, fault.Run("list", "-r", "/x"), "list -r /x"},
		"it takes arguments": {backup, fault.Run("inspect", "--tail"), "inspect --tail"},
		"a copy is no place": {recovery, fault.Run("backup", "--full"), "backup --full"},
		"a configuration": {advisor{storage: "main"}, fault.Run("backup", "--full"),
			"backup --full --storage main"},
		"the configured Data.fs, with its hooks": {advisor{storage: "main", data: "/a.fs"},
			fault.Run("promote", "--data", "/a.fs"), "promote --data /a.fs --storage main"},
		"a backup apart": {advisor{storage: "main", data: "/a.fs"}, fault.Run("backup", "-f", "/a.fs", "-r", "DIR"),
			"backup -f /a.fs -r DIR"},
		"another Data.fs": {advisor{storage: "main", data: "/a.fs"}, fault.Run("promote", "--data", "/b.fs"),
			"promote --data /b.fs"},
		"a Data.fs that the error does not know": {backup, fault.Run("promote", "--data", "DATA.FS", "--from", "/x"),
			"promote --from /x -f /srv/Data.fs --blobs '/srv/my blobs'"},
		"one that the configuration knows": {advisor{storage: "main"},
			fault.Run("promote", "--data", "DATA.FS", "--from", "/x"), "promote --from /x --storage main"},
		"another database": {advisor{storage: "main"}, fault.Run("log", "-r", "/x"), "log -r /x"},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, "zodbrepl "+c.want, c.of.complete(c.command).String()) })
	}
}

func TestTheWordsOfANextStepDoNotDecideWhatIsCompleted(t *testing.T) {
	for _, words := range []string{"%s", "from now on run %s and wait", "on this host: %s; there: zodbrepl backup"} {
		err := advisor{storage: "main"}.explain(fault.New(nil, "failed").Remedy(words, fault.Run("verify")))
		require.Equal(t, fmt.Sprintf(words, "zodbrepl verify --storage main"), fault.Next(err))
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
func commandsOfTheProgram(t *testing.T, check func(where string, c *command, options []string)) {
	for where, text := range textsOfTheProgram(t) {
		for _, m := range suggested.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1) {
			if c := findCommand(m[1]); c != nil && c.name != "repozo" {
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
	commandsOfTheProgram(t, func(where string, c *command, options []string) {
		has := func(name string) bool { return slices.Contains(options, name) }
		if !slices.ContainsFunc([]string{"data", "f", "repository", "r", "from"}, has) {
			return
		}
		for _, f := range flagsOf(c) {
			if f, ok := f.(needed); ok && !slices.ContainsFunc(f.Names(), has) {
				t.Errorf("%s: zodbrepl %s %s lacks --%s", where, c.name, options, f.Name)
			}
		}
	})
}

// The options in the texts are those of their commands.
func TestTheOptionsInTheTextsExist(t *testing.T) {
	commandsOfTheProgram(t, func(where string, c *command, options []string) {
		for _, option := range options {
			if option != "help" && findFlag(flagsOf(c), option) == nil {
				t.Errorf("%s: %s has no option %s", where, c.name, option)
			}
		}
	})
}
