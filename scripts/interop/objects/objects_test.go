//go:build interop

package objects

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

const (
	root  = "../../.."
	zodb  = ".venv/bin/python"
	plone = ".venvplone/bin/python"
)

// python runs a file here with one of the interpreters, and returns the lines that it prints.
func python(t *testing.T, name string, stdin io.Reader, args ...any) []string {
	t.Helper()
	interpreter, err := filepath.Abs(filepath.Join(root, name))
	require.NoError(t, err)
	require.FileExists(t, interpreter, "make interop FULL=1 makes it")
	cmd := exec.Command(interpreter)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, fmt.Sprint(arg))
	}
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = stdin, &stderr
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "PYTHONDONTWRITEBYTECODE=1", "PYTHONHASHSEED=0")
	out, err := cmd.Output()
	require.NoError(t, err, "%v: %s", args, &stderr)
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func open(t *testing.T, dir string) *filestorage.File {
	t.Helper()
	f, closer, err := filestorage.Open(filepath.Join(dir, "Data.fs"))
	require.NoError(t, err)
	t.Cleanup(func() { closer.Close() })
	return f
}

type record struct {
	filestorage.Record
	data []byte // nil for an undone creation
}

// records returns all records of a file, old ones too, with the data that ZODB loads for them.
func records(t *testing.T, f *filestorage.File) (all []record) {
	t.Helper()
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		for r, err := range txn.Records() {
			require.NoError(t, err)
			holder, exists, err := f.Resolve(r)
			require.NoError(t, err)
			var data []byte
			if exists {
				data, err = io.ReadAll(f.Data(holder))
				require.NoError(t, err)
			}
			all = append(all, record{r, data})
		}
	}
	return all
}

// parse returns the class of a record and, in hex, the references that referencesf should find.
func parse(p *objects.Parser, data []byte) (class string, strong []string, err error) {
	c, err := p.Parse(data, func(r objects.Reference) {
		if !r.Weak && r.Database == nil {
			strong = append(strong, fmt.Sprintf("%016x", uint64(r.OID)))
		}
	})
	return c.String(), strong, err
}

// agree compares each record of a sound database with its line from records.py, and returns the report of Check.
func agree(t *testing.T, dir string, want []string) objects.Report {
	t.Helper()
	f := open(t, dir)
	var p objects.Parser
	var count, references int
	current := map[filestorage.OID]int{} // the number of references of each object
	for _, r := range records(t, f) {
		if r.data == nil {
			delete(current, r.OID)
			continue
		}
		class, strong, err := parse(&p, r.data)
		require.NoError(t, err, "oid %s (%s)", r.OID, class)
		require.Less(t, count, len(want), "ZODB finds fewer records")
		ids := fmt.Sprintf("%016x %016x", uint64(r.TID), uint64(r.OID))
		require.Equal(t, want[count], strings.Join(append([]string{ids, class}, strong...), " "))
		count, references, current[r.OID] = count+1, references+len(strong), len(strong)
	}
	require.Equal(t, len(want), count, "ZODB finds more records")

	size, err := f.Size()
	require.NoError(t, err)
	hasBlob := func(oid filestorage.OID, tid filestorage.TID) (bool, error) {
		path := filepath.Join(dir, "blobs")
		for shift := 56; shift >= 0; shift -= 8 {
			path = filepath.Join(path, fmt.Sprintf("0x%02x", byte(oid>>shift)))
		}
		_, err := os.Stat(filepath.Join(path, fmt.Sprintf("0x%016x.blob", uint64(tid))))
		return err == nil, nil
	}
	report, err := objects.Check(t.Context(), f, size, objects.Options{HasBlob: hasBlob})
	require.NoError(t, err)
	require.Empty(t, report.Problems)
	require.Zero(t, report.Unexamined)
	require.EqualValues(t, len(current), report.Examined)
	sum := 0
	for _, n := range current {
		sum += n
	}
	require.EqualValues(t, sum, report.References)
	require.Positive(t, report.Blobs)
	t.Logf("%d records with %d references; now %d objects with %d references, %d weak, %d foreign, %d blobs",
		count, references, report.Examined, report.References, report.Weak, report.Foreign, report.Blobs)
	return report
}

func TestRandomDatabasesReadAsInZODB(t *testing.T) {
	seed := testkit.Seed(t)
	for i, c := range []struct {
		protocol int
		storage  string
	}{{1, "plain"}, {2, "plain"}, {3, "plain"}, {4, "plain"}, {5, "plain"}, {3, "zlib"}} {
		t.Run(fmt.Sprintf("protocol %d, %s", c.protocol, c.storage), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			want := python(t, zodb, nil, "random_database.py", dir, seed+uint64(i), testkit.Size(15, 300),
				c.protocol, c.storage)
			report := agree(t, dir, want)
			assert.Positive(t, report.Weak)
			assert.Positive(t, report.Foreign)
			agreeOnClasses(t, dir, zodb)

			begin := string([]byte{0x80, byte(c.protocol)})
			if c.storage == "zlib" {
				begin = ".z"
			} else if c.protocol == 1 {
				begin = "cBTrees"
			}
			hasForm := func(r record) bool { return bytes.HasPrefix(r.data, []byte(begin)) }
			assert.True(t, slices.ContainsFunc(records(t, open(t, dir))[1:], hasForm), "none begins with %q", begin)
		})
	}
}

func TestDatabasesOfPython2ReadAsInZODB(t *testing.T) {
	testkit.Long(t, "it needs Python 2")
	// ZODB 5.8 writes its oids in a way that needs protocol 3. ZODB 5.3 writes them as str.
	for protocol, name := range map[int]string{1: "python-zeo51", 2: "python-zeo51", 3: "python"} {
		t.Run(fmt.Sprint("protocol ", protocol), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			python2 := ".venv27/bin/" + name
			python(t, python2, nil, "python2_database.py", dir, protocol)
			report := agree(t, dir, python(t, python2, nil, "records.py", filepath.Join(dir, "Data.fs")))
			assert.EqualValues(t, 200, report.Weak)
			assert.EqualValues(t, 200, report.Foreign)
			agreeOnClasses(t, dir, python2)
		})
	}
}

func TestAPloneSiteReadsAsInZODB(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	dir := t.TempDir()
	built.CopyPloneSite(t, root, dir)
	report := agree(t, dir, python(t, plone, nil, "records.py", filepath.Join(dir, "Data.fs")))
	assert.Greater(t, report.Examined, int64(1000))
	agreeOnClasses(t, dir, plone)
}

// damage returns a copy of data with one fault.
func damage(r *rand.Rand, data []byte) []byte {
	data = bytes.Clone(data)
	at := r.IntN(len(data))
	end := min(len(data), at+1+r.IntN(16))
	switch r.IntN(6) {
	case 0:
		data[at] ^= 1 << r.IntN(8)
	case 1:
		data[at] = byte(r.Uint32())
	case 2:
		clear(data[at:end])
	case 3:
		copy(data[at:end], data[r.IntN(len(data)):])
	case 4:
		data = slices.Delete(data, at, end)
	default:
		data = slices.Insert(data, at, byte(r.Uint32()))
	}
	return data
}

// otherPickler matches how referencesf fails on damage that has made a valid pickle of another writer:
// protocol 4 or 5.
var otherPickler = regexp.MustCompile(`^! ValueError: .*pickle protocol: [45]'`)

func TestZODBWalksADamagedRecordThatIsCalledWhole(t *testing.T) {
	t.Parallel()
	seed, dir := testkit.Seed(t), t.TempDir()
	python(t, zodb, nil, "random_database.py", dir, seed, 20, 3, "plain")
	sound := slices.DeleteFunc(records(t, open(t, dir)), func(r record) bool {
		return r.data == nil || len(r.data) > 2000
	})

	random := rand.New(rand.NewPCG(seed, 0))
	var p objects.Parser
	var input bytes.Buffer
	var whole [][]byte
	var ours []string
	tries := testkit.Size(30_000, 500_000)
	for range tries {
		data := damage(random, sound[random.IntN(len(sound))].data)
		if _, strong, err := parse(&p, data); err == nil && !p.NeedsPython2() {
			whole, ours = append(whole, data), append(ours, strings.Join(strong, " "))
			fmt.Fprintf(&input, "%x\n", data)
		}
	}
	t.Logf("%d of %d damaged records are called whole", len(whole), tries)
	require.NotEmpty(t, whole)
	require.Less(t, len(whole), tries/2)

	theirs := python(t, zodb, &input, "walk.py")
	require.Len(t, theirs, len(ours))
	disagreements := 0
	for i, data := range whole {
		if ours[i] != theirs[i] && !otherPickler.MatchString(theirs[i]) {
			if disagreements++; disagreements <= 10 {
				t.Errorf("%q\nParse:       %s\nreferencesf: %s", data, ours[i], theirs[i])
			}
		}
	}
	require.Zero(t, disagreements)
}
