package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/s3test"
)

// The commands that make a sample see the directory of the site at siteRoot.
const (
	siteName = "sample"
	siteRoot = "/srv/" + siteName
)

// site is a directory that several hosts share. Host bms1 has bms1/Data.fs, bms1/blobs and the repository bms1/repo;
// share is a target. Paths are relative to the directory.
type site struct {
	expected
	t      testing.TB
	binary string
	dir    string
	env    []string // more variables for the commands
	disks  []string // mount points, at which each command finds a new and empty file system
	// bucket is the server of offSite.serve.
	bucket *s3test.Server
	// version is that of the release which made the sample. Only the tests know it.
	version []int
	// inPlace is true if commands have the host names and paths of the sample, and not those of this machine.
	inPlace bool
	// clock replaces the real one, unless it is zero. Each commit and each command advances it by a minute.
	clock time.Time
}

// expected is the content of NAME.json. Add keys, but never change one: the files of earlier releases stay.
type expected struct {
	MadeAt time.Time `json:"made_at"`
	// Moments has the master's files after each commit, under labels that the scenario chooses.
	Moments map[string][]moment `json:"moments,omitempty"`
	// Settings has the values in the configuration file.
	Settings map[string][]string `json:"settings,omitempty"`
	// Audits has the times that the master's status showed for each copy.
	Audits []auditTimes `json:"audits,omitempty"`
	// Holds has the holds that the master's status showed.
	Holds []hold `json:"holds,omitempty"`
	// Disk is the id of the file system that had the site.
	Disk string `json:"disk,omitempty"`
}

// newSite makes an empty site in the directory parent.
func newSite(t testing.TB, binary, parent string, inPlace bool) *site {
	s := &site{t: t, binary: binary, dir: filepath.Join(parent, siteName), inPlace: inPlace}
	s.Moments = map[string][]moment{}
	s.mkdir(".")
	return s
}

// enterProgram is the path of the program ./enter, after prepareNamespaces.
var enterProgram string

// prepareNamespaces builds enterProgram in a directory. It returns an error if this machine cannot run commands in
// place.
func prepareNamespaces(binary, dir string) error {
	enterProgram = filepath.Join(dir, "enter")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", enterProgram,
		"zodbrepl/scripts/release/sample/enter")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", enterProgram, err, out)
	}
	empty, err := os.MkdirTemp("", "probe")
	if err != nil {
		return err
	}
	defer os.RemoveAll(empty)
	cmd := exec.Command(binary, "version")
	onHost(cmd, "bms1", empty)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot run %s in user, mount and UTS namespaces: %w\n%s", binary, err, out)
	}
	return nil
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// diskID returns the id by which zodbrepl recognises the file system of the site.
func (s *site) diskID() string {
	disk, err := diskspace.At(s.dir)
	require.NoError(s.t, err)
	return disk.ID
}

func (s *site) mkdir(names ...string) {
	for _, name := range names {
		require.NoError(s.t, os.MkdirAll(s.path(name), 0o755))
	}
}

func (s *site) read(name string) []byte {
	content, err := os.ReadFile(s.path(name))
	require.NoError(s.t, err)
	return content
}

func (s *site) write(name string, content []byte) {
	require.NoError(s.t, os.WriteFile(s.path(name), content, 0o644))
}

func (s *site) flip(name string, at int) {
	content := s.read(name)
	content[at] ^= 1
	s.write(name, content)
}

func (s *site) rename(from, to string) { require.NoError(s.t, os.Rename(s.path(from), s.path(to))) }

// remove removes the files and directories that match the patterns. Each pattern must match.
func (s *site) remove(patterns ...string) {
	for _, pattern := range patterns {
		names := s.glob(pattern)
		require.NotEmpty(s.t, names, pattern)
		for _, name := range names {
			require.NoError(s.t, os.RemoveAll(s.path(name)))
		}
	}
}

func (s *site) glob(pattern string) []string {
	names, err := fs.Glob(os.DirFS(s.dir), pattern)
	require.NoError(s.t, err)
	return names
}

// only requires that one file matches a pattern, and returns its name.
func (s *site) only(pattern string) string {
	names := s.glob(pattern)
	require.Len(s.t, names, 1, pattern)
	return names[0]
}

func (s *site) now() time.Time {
	if s.clock.IsZero() {
		return time.Now()
	}
	s.clock = s.clock.Add(time.Minute)
	return s.clock
}

// process is a run of zodbrepl.
type process struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
}

// command prepares a run of zodbrepl on a host. line has arguments that are separated by spaces, and more has others.
func (s *site) command(host, line string, more ...string) *process {
	p := &process{Cmd: exec.Command(s.binary, append(strings.Fields(line), more...)...)}
	p.Dir, p.Stdout, p.Stderr = s.dir, &p.stdout, &p.stderr
	// Neither the environment nor the configuration file of this machine may add a setting.
	p.Env = append([]string{"PATH=/usr/bin:/bin", "TZ=UTC", "ZODBREPL_CONFIG=/nonexistent/zodbrepl.yaml",
		"AWS_EC2_METADATA_DISABLED=true"}, s.env...)
	if testing.Testing() && testing.Short() {
		p.Env = append(p.Env, "GOMAXPROCS=1") // with so little data, a second core only spins
	}
	if !s.clock.IsZero() {
		p.Env = append(p.Env, "ZODBREPL_NOW="+s.now().Format(time.RFC3339))
	}
	if s.inPlace {
		onHost(p.Cmd, host, s.dir, s.disks...)
	}
	return p
}

// start starts a command.
func (s *site) start(host, line string, more ...string) *process {
	p := s.command(host, line, more...)
	require.NoError(s.t, p.Start())
	return p
}

// kill ends a process that may still be running.
func (p *process) kill() {
	_ = p.Process.Kill()
	_ = p.Wait()
}

// wait waits for a process, which must exit with that code.
func (s *site) wait(p *process, code int) *process {
	err := p.Wait()
	require.Equal(s.t, code, p.ProcessState.ExitCode(), "%s: %v\n%s%s", p.Args, err, &p.stdout, &p.stderr)
	return p
}

// run runs a command that must succeed, and returns its standard output.
func (s *site) run(host, line string, more ...string) string {
	return s.wait(s.start(host, line, more...), 0).stdout.String()
}

// decode runs a command with --json.
func (s *site) decode(host, line string, result any) {
	require.NoError(s.t, json.Unmarshal([]byte(s.run(host, line+" --json")), result), line)
}

// fail runs a command that must exit with that code, and returns its standard error.
func (s *site) fail(code int, host, line string, more ...string) string {
	return s.wait(s.start(host, line, more...), code).stderr.String()
}

// nodeFiles returns the options that name the Data.fs and the blob directory of a host.
func nodeFiles(host string) string {
	return fmt.Sprintf(" --data %s/Data.fs --blobs %[1]s/blobs ", host)
}

// backup backs a host up into its repository, and returns the output.
func (s *site) backup(host, options string) string {
	return s.run(host, "backup -r "+host+"/repo"+nodeFiles(host)+options)
}

// watch lets a host apply everything that a repository has.
func (s *site) watch(host, from string, options ...string) {
	s.run(host, "watch --once --from "+from+nodeFiles(host), options...)
}
