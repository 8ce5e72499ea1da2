package incremental

import (
	"bytes"
	"io"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
)

// misreading spoils the result of one read, when left has run out.
type misreading struct {
	filestorage.Reader
	left  *atomic.Int64
	spoil func(read []byte, err error) (int, error)
}

func (m misreading) ReadAt(p []byte, off int64) (int, error) {
	n, err := m.Reader.ReadAt(p, off)
	if m.left.Add(-1) == 0 {
		return m.spoil(p[:n], err)
	}
	return n, err
}

func TestABackupThatSucceedsDespiteAFaultyReadIsWhole(t *testing.T) {
	faults := map[string]func([]byte, error) (int, error){
		"no bytes":          func([]byte, error) (int, error) { return 0, io.EOF },
		"half of the bytes": func(b []byte, _ error) (int, error) { return len(b) / 2, io.EOF },
		"zeros":             func(b []byte, err error) (int, error) { clear(b); return len(b), err },
		"a wrong bit": func(b []byte, err error) (int, error) {
			if len(b) > 0 {
				b[len(b)*9/10] ^= 1
			}
			return len(b), err
		},
	}
	events := map[string]func(*world){
		"many commits":               func(w *world) { w.growBy(700 << 10) },
		"commits":                    func(*world) {},
		"a pack":                     (*world).pack,
		"a pack without Data.fs.old": func(w *world) { w.pack(); require.NoError(w.t, os.Remove(w.data+".old")) },
	}
	for fault, spoil := range faults {
		for event, happen := range events {
			t.Run(fault+" after "+event, func(t *testing.T) {
				testkit.OneIn(t, 3)
				t.Parallel()
				w := newWorld(t)
				w.grow(4)
				w.backup()
				w.grow(1)
				happen(w)
				w.grow(2)
				before := w.repo
				var left atomic.Int64
				for nth := int64(1); left.Load() <= 0; nth++ {
					left.Store(nth)
					w.repo = copyDir(t, before)
					res, err := w.tryIn(through(func(r filestorage.Reader) filestorage.Reader {
						return misreading{r, &left, spoil}
					}))
					if err != nil || res.Damage != nil {
						mayFail := fault == "zeros" || fault == "a wrong bit"
						assert.True(t, mayFail && left.Load() <= 0, "read %d: %v, %v", nth, err, res.Damage)
						continue
					}
					assert.True(t, bytes.Equal(w.committed(), lastChain(t, w.repo)), "read %d: other bytes", nth)
					w.verifies()
					for _, inc := range incrementsOf(t, w.repo) {
						_, isMarked := inc.GoodChain()
						assert.False(t, isMarked, "read %d: marked as damaged", nth)
					}
				}
			})
		}
	}
}
