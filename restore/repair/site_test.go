package repair_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

func TestChild(t *testing.T) { restoretest.BeChild(t) }

// site is a master that has a precious object in its first increment, a chain that is shipped, and later commits.
type site struct {
	*restoretest.Pair
	t *testing.T
}

const (
	precious     filestorage.OID = 1 << 40
	preciousText                 = "years of work"
)

// record returns the data of an object with a text and references.
func record(text string, to ...filestorage.OID) []byte {
	b := append([]byte("\x80\x03cm\nC\n.\x80\x03(C"), byte(len(text)))
	b = append(b, text...)
	for _, oid := range to {
		b = append(binary.BigEndian.AppendUint64(append(b, 'C', 8), uint64(oid)), 'Q')
	}
	return append(b, "t."...)
}

func newSite(t *testing.T) site {
	s := site{restoretest.NewPair(t), t}
	s.Grow(20)
	s.store(precious, record(preciousText))
	s.Step(40)
	s.Step(60)
	s.Grow(3)
	return s
}

func (s site) store(oid filestorage.OID, data []byte) filestorage.TID {
	tid, err := s.G.Commit("", "", fixtures.Record{OID: oid, Data: data})
	require.NoError(s.t, err)
	return tid
}

func (s site) bytes() []byte { return restoretest.Read(s.t, s.G.Path()) }

// spoil changes a text wherever Data.fs has it, and leaves valid pickles.
func (s site) spoil(text string) {
	b := s.bytes()
	require.Contains(s.t, string(b), text)
	restoretest.Overwrite(s.t, s.G.Path(), 0, bytes.ReplaceAll(b, []byte(text), bytes.ToUpper([]byte(text))))
}

// unspoiled returns the bytes of Data.fs without what spoil has done to the precious text.
func (s site) unspoiled() []byte {
	return bytes.ReplaceAll(s.bytes(), bytes.ToUpper([]byte(preciousText)), []byte(preciousText))
}

func (s site) blank(pos int64, n int) { restoretest.Overwrite(s.t, s.G.Path(), pos, make([]byte, n)) }

func (s site) zero(page int64) { s.blank(page*4096, 4096) }

func (s site) repair(change ...func(*repair.DataOptions)) (repair.Result, error) {
	o := repair.DataOptions{Path: s.G.Path(), Sources: []backend.Source{s.Repo}}
	for _, c := range change {
		c(&o)
	}
	return repair.Data(context.Background(), o)
}

func dry(o *repair.DataOptions) { o.DryRun = true }

func (s site) withTarget(o *repair.DataOptions) { o.Sources = append(o.Sources, s.Shipped) }

// stop ends the server, which has Data.fs open for writing, and returns what starts it again.
func (s site) stop() (start func()) {
	require.NoError(s.t, s.G.Close())
	return func() {
		g, err := fixtures.Open(s.G.Path(), fixtures.Options{NoSync: true, Now: s.Now})
		require.NoError(s.t, err)
		s.G = g
	}
}

func (s site) mustRepair(change ...func(*repair.DataOptions)) repair.Result {
	s.t.Helper()
	start := s.stop()
	res, err := s.repair(change...)
	require.NoError(s.t, err)
	require.True(s.t, res.OK)
	start()
	return res
}

func (s site) recovered(from backend.Dir) ([]byte, error) {
	var out bytes.Buffer
	_, err := restore.Recover(s.t.Context(), restore.RecoverOptions{Source: from, Stdout: &out})
	return out.Bytes(), err
}

func (s site) requireRecovers(want []byte) {
	s.t.Helper()
	got, err := s.recovered(s.Repo)
	require.NoError(s.t, err)
	restoretest.RequireSame(s.t, want, got)
}

func (s site) prune(repo backend.Dir) {
	_, err := retention.Prune(s.t.Context(), repo,
		retention.Options{Keep: retention.Keep{Last: 1}, Local: repo, IgnoreStandbys: true, Now: s.Now})
	require.NoError(s.t, err)
}

func isAltered(data string) bool {
	_, ok := finding.Open(context.Background(), data, nil).Get(finding.AlteredData)
	return ok
}

// files returns the files of a repository that match a pattern.
func (s site) files(repo backend.Dir, pattern string) []string {
	names, err := filepath.Glob(repo.Path(pattern))
	require.NoError(s.t, err)
	return names
}

// flip changes a byte in the middle of a file.
func flip(t *testing.T, path string) {
	b := restoretest.Read(t, path)
	b[len(b)/2] ^= 1
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.WriteFile(path, b, 0o640))
}

func deep(o *incremental.BackupOptions) { o.Deep = true }
