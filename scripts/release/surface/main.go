// Command surface prints the interface of zodbrepl that users and their programs depend on, as sorted facts.
//
//	surface TREE BINARY
//
// TREE is a checkout, and BINARY was built from it. scripts/release/add.sh stores the facts of the last release in
// fixtures/released/<commit>/interface.txt. The test of this package requires all of them of today's code, except the
// intended breaks in scripts/release/breaks.txt.
//
// The facts come from the binary, from shipped files, and from pages that a test compares with the code. When one of
// these sources changes its form, change the function that reads it. The recorded facts never change.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: surface TREE BINARY")
		os.Exit(2)
	}
	found, err := extract(context.Background(), os.Args[1], os.Args[2])
	if err == nil {
		_, err = fmt.Print(found)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "surface:", err)
		os.Exit(1)
	}
}

// categories are the first words of the facts. A category without a fact means that its source was not understood.
const categories = "arguments command cron environment exit hook json keepalived log metric ocf option route " +
	"setting unit url"

// extractor collects the facts of one checkout.
type extractor struct {
	facts
	tree, binary string
	dir          string   // the working directory of the binary
	paths        []string // that the HTTP servers are asked for
}

// extract returns the facts of a checkout. With an error it also returns the facts that it could find.
func extract(ctx context.Context, tree, binary string) (facts, error) {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "surface")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	e := &extractor{facts: facts{}, tree: tree, binary: binary, dir: dir}
	// In this order: settings and site use facts of the steps before them.
	err = errors.Join(e.source(), e.schemas(), e.pages(), e.units(), e.cron(), e.keepalived(), e.agent(ctx),
		e.commands(ctx), e.settings(ctx), e.urls(ctx), e.site(ctx))
	for category := range strings.FieldsSeq(categories) {
		if !strings.Contains("\n"+e.String(), "\n"+category+" ") {
			err = errors.Join(err, fmt.Errorf("found no fact of the category %q", category))
		}
	}
	return e.facts, err
}

// files returns the content of the checkout's files that match a pattern, by base name. There is at least one.
func (e *extractor) files(pattern string) (map[string]string, error) {
	tree, contents := os.DirFS(e.tree), map[string]string{}
	names, err := fs.Glob(tree, pattern)
	if err != nil || len(names) == 0 {
		return nil, errors.Join(err, fmt.Errorf("%s has no file %s", e.tree, pattern))
	}
	for _, name := range names {
		b, err := fs.ReadFile(tree, name)
		if err != nil {
			return nil, err
		}
		contents[filepath.Base(name)] = string(b)
	}
	return contents, nil
}
