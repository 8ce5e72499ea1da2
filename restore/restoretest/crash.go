package restoretest

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// StopAt runs a watch of one poll in a Child, which kills itself at the point.
func (p *Pair) StopAt(t *testing.T, point string) {
	t.Helper()
	p.Kill("watch", point, 1)
}

// BlockState keeps the state from being written, until FreeState: a directory has the name of its temporary file.
func (p *Pair) BlockState() { _ = os.Mkdir(node.StatePath(p.Data)+".tmp", 0o755) }

// FreeState ends BlockState.
func (p *Pair) FreeState() { _ = os.Remove(node.StatePath(p.Data) + ".tmp") }

// ErrCrash is the value of the panic that ends a command at a point of its crashpoint context.
var ErrCrash = errors.New("crashed by the test")

// CrashAt polls the source once and dies at a point, without what a living process would still do: no deferred
// function of the product writes to Data.fs or the state. died is false when the point was not reached.
func (p *Pair) CrashAt(point string) (died bool) {
	defer func() {
		if r := recover(); r != nil {
			if r != any(ErrCrash) {
				panic(r)
			}
			died = true
		}
	}()
	ctx := crashpoint.With(context.Background(), func(at string) {
		if at == point {
			panic(ErrCrash)
		}
	})
	_, err := standby.Watch(ctx, p.Options())
	if err != nil {
		require.ErrorIs(p.T, err, fault.Gap)
	}
	return false
}
