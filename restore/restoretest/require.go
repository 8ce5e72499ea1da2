package restoretest

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
)

// RequireAllowed requires of what a crash left: Data.fs is the old or the new one, or the old one with bytes behind
// it that the state expects; and the state claims nothing else.
func (p *Pair) RequireAllowed() {
	st, ok, err := node.ReadState(context.Background(), p.Data)
	require.NoError(p.T, err)
	got, err := os.ReadFile(p.Data)
	if !ok {
		require.ErrorIs(p.T, err, os.ErrNotExist)
		return
	}
	if st.Next != nil && st.Next.Whole && err == nil && bytes.Equal(got, p.At[st.Next.Boundary.Boundary]) {
		return
	}
	want := p.At[st.Applied.Boundary.Boundary]
	if len(want) == 0 && os.IsNotExist(err) {
		return
	}
	require.NoError(p.T, err)
	require.GreaterOrEqual(p.T, len(got), len(want))
	RequireSame(p.T, want, got[:len(want)])
	if len(got) > len(want) {
		require.NotNil(p.T, st.Next, "the state has no intent for the bytes behind the position")
		RequireSame(p.T, p.At[st.Next.Boundary.Boundary][:len(got)], got)
	}
}

// RequireFresh is Pair.RequireFreshIndex for the Data.fs at the path data.
func RequireFresh(t require.TestingT, data string) {
	(&Pair{T: t, Data: data}).RequireFreshIndex()
}

// RequireTrue requires that Data.fs has exactly the bytes that its state claims, and that no intent is left.
func (p *Pair) RequireTrue() {
	st := p.State()
	require.Nil(p.T, st.Next)
	want, ok := p.At[st.Applied.Boundary.Boundary]
	require.True(p.T, ok, "increment %s was never made", st.Applied.Entry.Name)
	RequireSame(p.T, want, p.StandbyBytes())
	require.EqualValues(p.T, len(want), st.Applied.Position)
}

// RequireCurrent is RequireTrue, with the newest increment applied.
func (p *Pair) RequireCurrent() {
	p.RequireTrue()
	require.Equal(p.T, p.Newest().Boundary, p.State().Applied.Boundary.Boundary)
	require.Equal(p.T, "current", p.State().Condition.Name)
}

// RequireSame requires equal bytes, and reports the first position that differs.
func RequireSame(t require.TestingT, want, got []byte) {
	if bytes.Equal(want, got) {
		return
	}
	i := 0
	for i < min(len(want), len(got)) && want[i] == got[i] {
		i++
	}
	require.Failf(t, "the files differ", "%d and %d bytes, from position %d on", len(want), len(got), i)
}

// RequireFreshIndex requires that Data.fs.index is the one that is built from Data.fs.
func (p *Pair) RequireFreshIndex() {
	f, c, err := filestorage.Open(p.Data)
	require.NoError(p.T, err)
	defer c.Close()
	size, err := f.Size()
	require.NoError(p.T, err)
	x := &filestorage.Index{}
	err = f.ExtendIndex(context.Background(), x, filestorage.MagicSize, size)
	require.NoError(p.T, err)
	var want bytes.Buffer
	require.NoError(p.T, filestorage.WriteIndex(&want, x, size))
	got, err := os.ReadFile(p.Data + ".index")
	require.NoError(p.T, err)
	RequireSame(p.T, want.Bytes(), got)
}

// RequireUntouched requires that the directory of the standby is the same as before, a Tree.
func (p *Pair) RequireUntouched(before map[string]string) {
	after := Tree(p.T, filepath.Dir(p.Data))
	require.ElementsMatch(p.T, slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after)))
	for name := range before {
		require.True(p.T, before[name] == after[name], "%s was changed", name)
	}
}

// RequireMonotonic requires that the standby's last transaction is not before *reached, and sets that.
func (p *Pair) RequireMonotonic(reached *int64) {
	last := int64(p.State().Applied.LastTID)
	require.GreaterOrEqual(p.T, last, *reached, "a transaction was lost")
	*reached = last
}

// RequireExpired requires that got is want, followed by the empty transactions of a promotion or a rollback.
func RequireExpired(t require.TestingT, want, got []byte) {
	require.NoError(t, CheckExpired(want, got))
}

// CheckExpired is RequireExpired for a caller that reports the error itself. It finds the root without an index.
func CheckExpired(want, got []byte) error {
	if !bytes.HasPrefix(got, want) {
		return fmt.Errorf("%d bytes do not begin with the expected %d", len(got), len(want))
	}
	var root uint64
	var count int
	var appended []filestorage.Record
	var last int64
	c := filestorage.NewChecker("Data.fs", 0)
	c.OnTransaction = func(pos int64, _ filestorage.TxnHeader) error {
		if last = pos; pos >= int64(len(want)) {
			count++
		}
		return nil
	}
	c.OnRecord = func(r filestorage.Record, _ []byte) error {
		if count > 0 {
			appended = append(appended, r)
		} else if r.OID == filestorage.RootOID {
			root = uint64(r.Pos)
		}
		return nil
	}
	_, _ = c.Write(got) // Close returns its error
	if err := c.Close(); err != nil {
		return err
	}

	switch {
	case count != clientcache.DefaultQueueSize:
		return fmt.Errorf("%d transactions follow the expected bytes", count)
	case root == 0 && len(appended) == 0:
		return nil
	case len(appended) == 1 && appended[0].DataHeader == filestorage.DataHeader{OID: filestorage.RootOID,
		TID: c.Extent().Last, TxnPos: uint64(last), Prev: root, Back: root}:
		return nil
	}
	return fmt.Errorf("only the last transaction must have a record, which points to the root at %d: %+v", root,
		appended)
}
