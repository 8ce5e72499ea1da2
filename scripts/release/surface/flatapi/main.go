// Command flatapi writes the exported Go API of a checkout as one package, in the file format that apidiff reads.
//
//	flatapi TREE FILE
//
// apidiff compares packages one by one, and identifies a type of another package by its path and name alone. So it
// rejects a type that moved and left an alias, and does not see a change to a type of internal/ that the API exposes.
// Within one package it judges both correctly.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

const module = "zodbrepl/"

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: flatapi TREE FILE")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "flatapi:", err)
		os.Exit(1)
	}
}

func write(tree, file string) error {
	public, err := load(tree)
	if err != nil {
		return err
	}
	flat := flatten(public)
	b := bytes.NewBufferString(flat.Path() + "\n")
	if err := gcexportdata.Write(b, token.NewFileSet(), flat); err != nil {
		return err
	}
	return os.WriteFile(file, b.Bytes(), 0o644)
}

// isPublic reports whether the exported names of a package of the module are a promise.
func isPublic(path string) bool {
	parts := strings.Split(strings.TrimPrefix(path, module), "/")
	return parts[0] != "scripts" && !slices.Contains(parts, "internal")
}

// load returns the public packages of a checkout.
func load(tree string) (public []*types.Package, err error) {
	all, err := packages.Load(&packages.Config{Dir: tree, Env: append(os.Environ(), "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps}, "./...")
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p *packages.Package) bool { return p.Name == "main" || !isPublic(p.PkgPath) })
	fset := token.NewFileSet()
	for p := range packages.Postorder(all) {
		if p.Types, err = declarations(fset, p); err != nil {
			return nil, err
		}
	}
	for _, p := range all {
		public = append(public, p.Types)
	}
	if len(public) == 0 {
		return nil, errors.New(tree + " has no public package")
	}
	return public, nil
}

// declarations type-checks a package, whose imports are checked already, without the bodies of its functions. That is
// many times faster than packages.NeedTypes, which compiles it.
func declarations(fset *token.FileSet, p *packages.Package) (*types.Package, error) {
	if len(p.Errors) > 0 {
		return nil, p.Errors[0]
	}
	if p.PkgPath == "unsafe" {
		return types.Unsafe, nil
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: imports(p.Imports)}
	return config.Check(p.PkgPath, fset, files, nil)
}

type imports map[string]*packages.Package

// Import implements types.Importer.
func (i imports) Import(path string) (*types.Package, error) { return i[path].Types, nil }
