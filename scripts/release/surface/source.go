package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
)

var (
	notProduct = regexp.MustCompile(`^(scripts|fixtures)$|(^|/)(\.[^/]+|testdata|testkit|\w+test)$`)
	getenv     = regexp.MustCompile(`os\.(?:Getenv|LookupEnv)\("(ZODBREPL_\w+|NO_COLOR|TERM|XDG_STATE_HOME)"\)`)
	route      = regexp.MustCompile(`"GET (/[a-z/-]*)(?:\{\$\})?"`)
)

// source searches all Go files of the product for what no run can list: the variables that it reads by name, and the
// paths that its servers may answer.
func (e *extractor) source() error {
	tree := os.DirFS(e.tree)
	return fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && notProduct.MatchString(path) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := fs.ReadFile(tree, path)
		for _, m := range getenv.FindAllStringSubmatch(string(b), -1) {
			if m[1] != "ZODBREPL_NOW" { // the clock of tests, which users are not offered
				e.add("environment " + m[1])
			}
		}
		for _, m := range route.FindAllSubmatch(b, -1) {
			e.paths = append(e.paths, string(m[1]))
		}
		return err
	})
}
