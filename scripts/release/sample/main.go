// Sample lets the binary of a release write one sample of everything that zodbrepl stores:
//
//	go run ./scripts/release/sample BINARY fixtures/released/COMMIT
//
// The tests of this package open the samples of every release with the current code. A sample is made once: it stands
// for the data that users of that release have, so a test that fails on it has found a fault of the code.
//
// The directory sample/ of the release gets, for each scenario, NAME.tar.gz with the files of its hosts and NAME.json
// with the expected results, and SHA256SUMS for all of them. The commands run in Linux namespaces, as the hosts bms1,
// bms2 and so on below /srv/sample, so that the files contain no name or path of the machine that made them.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	sampleDir   = "sample"
	sumsName    = "SHA256SUMS"
	archiveExt  = ".tar.gz"
	expectedExt = ".json"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: sample BINARY OUTDIR")
		os.Exit(2)
	}
	if err := makeSample(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "sample:", err)
		os.Exit(1)
	}
}

// makeSample writes the sample of a binary into the directory of its release, completely or not at all.
func makeSample(binary, release string) error {
	out := filepath.Join(release, sampleDir)
	if _, err := os.Lstat(out); err == nil {
		return fmt.Errorf("%s exists: the sample of a release is never made again", out)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}
	tools, err := os.MkdirTemp("", "enter")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tools)
	if err := prepareNamespaces(binary, tools); err != nil {
		return err
	}
	if err := os.MkdirAll(release, 0o755); err != nil {
		return err
	}
	staged, err := os.MkdirTemp(release, sampleDir+".")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staged)
	if err := makeScenarios(binary, staged); err != nil {
		return err
	}
	sums, err := checksums(staged)
	if err != nil {
		return err
	}
	err = errors.Join(os.WriteFile(filepath.Join(staged, sumsName), []byte(sums), 0o644), os.Chmod(staged, 0o755))
	if err != nil {
		return err
	}
	return os.Rename(staged, out)
}

// makeScenarios makes the scenarios that the release of a binary can play. They mostly wait for the clock, so they run
// at the same time.
func makeScenarios(binary, out string) error {
	chosen := scenarios
	if first, err := isFirstRelease(binary); err != nil {
		return err
	} else if first {
		chosen = firstScenarios
	}
	var running sync.WaitGroup
	errs := make([]error, len(chosen))
	for i, name := range slices.Sorted(maps.Keys(chosen)) {
		running.Go(func() {
			if err := makeScenario(binary, name, chosen[name], out); err != nil {
				errs[i] = fmt.Errorf("scenario %s: %w", name, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

func makeScenario(binary, name string, play func(*site), out string) (err error) {
	parent, err := os.MkdirTemp("", "sample")
	if err != nil {
		return err
	}
	defer os.RemoveAll(parent)
	t := &failures{}
	defer t.cleanUp()
	defer func() {
		if p := recover(); p == t {
			err = errors.New(t.String())
		} else if p != nil {
			panic(p)
		}
	}()
	s := newSite(t, binary, parent, true)
	play(s)
	s.MadeAt = time.Now().UTC()
	s.Disk = s.diskID()
	require.NoError(t, writeArchive(filepath.Join(out, name+archiveExt), s.dir))
	doc, err := json.MarshalIndent(s.expected, "", "  ")
	require.NoError(t, err)
	return os.WriteFile(filepath.Join(out, name+expectedExt), append(doc, '\n'), 0o644)
}

// failures stands in for a testing.T, so that the maker and the tests can share a site. It has the methods
// that testify and s3test call.
type failures struct {
	testing.TB
	strings.Builder
	cleanups []func()
}

func (f *failures) Errorf(format string, args ...any) { fmt.Fprintf(f, format, args...) }
func (f *failures) FailNow()                          { panic(f) }
func (f *failures) Fatalf(format string, args ...any) { f.Errorf(format, args...); f.FailNow() }
func (f *failures) Helper()                           {}
func (f *failures) Name() string                      { return siteName }
func (f *failures) Context() context.Context          { return context.Background() }
func (f *failures) Cleanup(do func())                 { f.cleanups = append(f.cleanups, do) }

func (f *failures) cleanUp() {
	for _, do := range slices.Backward(f.cleanups) {
		do()
	}
}

// checksums returns the content of SHA256SUMS for a directory, in the format of sha256sum.
func checksums(dir string) (string, error) {
	sums, err := hashFiles(dir, func(name string) bool { return name != sumsName })
	var list strings.Builder
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		fmt.Fprintf(&list, "%s  %s\n", sums[name], name)
	}
	return list.String(), err
}
