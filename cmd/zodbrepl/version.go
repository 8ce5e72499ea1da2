package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/repair"
	"zodbrepl/transport/encrypted"
	"zodbrepl/transport/s3"
)

// version is the one of the program and of all packages: scripts/version.sh reads this line.
var version = "2.0.0"

// commit is set by the linker.
var commit = "unknown"

// buildCommit returns the commit of the linker, or else the one that go build has recorded.
func buildCommit() string {
	if commit != "unknown" {
		return commit
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return commit
}

func versionCommand() *app.Command {
	return &app.Command{
		Name:  "version",
		Usage: "print the version, and the formats of the stored files",
		Text: `Prints the version of the program, its commit, and the version of Go. The
other lines list the formats that it reads and writes, for each kind of
stored file. A file of a later format is refused and left unchanged.`,
		Example: "zodbrepl version",
		Usual:   "json",
		Is:      app.Portable,
		Options: func() app.Options { return &versionOptions{} },
		Run:     app.Each(runVersion),
	}
}

type versionOptions struct {
	app.Common
	short bool
}

func (o *versionOptions) Flags() []cli.Flag {
	return []cli.Flag{app.BoolFlag(&o.short, "short", "omit the formats, as --version does"), o.JSONFlag()}
}

func runVersion(_ context.Context, o *versionOptions, out *ui.Console) error {
	v := versionDocument{Version: version, Commit: commit, Go: runtime.Version()}
	if !o.short {
		v.Formats, v.Releases = fileFormats(), []string{legacy.Release}
	}
	return out.Report(v, func(w io.Writer) {
		plain.Fprintf(w, "zodbrepl %s, commit %s, %s\n", v.Version, v.Commit, v.Go)
		if !o.short {
			printFormats(w, v)
		}
	})
}

// versionDocument is the result of version in JSON.
type versionDocument struct {
	Version string       `json:"version"`
	Commit  string       `json:"commit"`
	Go      string       `json:"go"`
	Formats []fileFormat `json:"formats,omitempty"`
	// Releases are those whose files are read although they have none of these formats.
	Releases []string `json:"also_reads_releases,omitempty"`
}

// fileFormat has the formats of one kind of versioned file.
type fileFormat struct {
	Kind   string `json:"file_kind"`
	Reads  []int  `json:"read_formats"`
	Writes int    `json:"written_format"`
}

func fileFormats() []fileFormat {
	both := func(kind string, format int) fileFormat { return fileFormat{kind, []int{format}, format} }
	return []fileFormat{
		{"entry", []int{history.MigratedFormat, history.Format, history.PatchFormat}, history.Format},
		both("journal", journal.Format),
		both("state", node.StateFormat),
		both("standby-status", repository.StandbyStatusFormat),
		both("finding", finding.Format),
		both("name", repository.NameFormat),
		both("diverged-bytes", diff.DivergedFormat),
		{Kind: "overwritten-bytes", Writes: repair.OverwrittenFormat},
		both("bucket", s3.Format),
		both("encrypted-target", encrypted.Format),
		both("faulty-entries", auditstate.ChangesFormat),
		both("patch", patch.Format),
	}
}

func printFormats(w io.Writer, v versionDocument) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "FILE\tREADS\tWRITES")
	for _, f := range v.Formats {
		plain.Fprintf(t, "%s\t%s\t%d\n", f.Kind, cmp.Or(strings.Trim(fmt.Sprint(f.Reads), "[]"), "-"), f.Writes)
	}
	t.Flush()
	plain.Fprintf(w, "also reads: the files of release %s\n", strings.Join(v.Releases, ", "))
}
