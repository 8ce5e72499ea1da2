package main

import (
	"context"
	"io"
	"runtime"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/plain"
)

// The linker sets them (see the Makefile).
var (
	version = "dev"
	commit  = "unknown"
)

func versionCommand() *command {
	return &command{
		name:    "version",
		usage:   "print the version and the commit, as --version does",
		text:    "Prints the version of the program, its commit, and the version of Go.",
		example: "zodbrepl version",
		usual:   "json",
		options: func() options { return &versionOptions{} },
		run:     each(runVersion),
	}
}

type versionOptions struct{ common }

func (o *versionOptions) flags() []cli.Flag { return []cli.Flag{o.jsonFlag()} }

func runVersion(_ context.Context, _ *versionOptions, out *console) error {
	v := versionDocument{version, commit, runtime.Version()}
	return out.report(v, func(w io.Writer) {
		plain.Fprintf(w, "zodbrepl %s, commit %s, %s\n", v.Version, v.Commit, v.Go)
	})
}

// versionDocument is the result of version in JSON.
type versionDocument struct {
	Version string `json:"version"`
	Commit  string `json:"commit"`
	Go      string `json:"go"`
}
