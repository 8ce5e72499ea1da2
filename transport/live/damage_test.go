package live_test

import (
	"context"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
)

func TestCommitsAfterADamagedHeaderReachTheTarget(t *testing.T) {
	for name, offset := range map[string]int64{"length": 9, "status": 16, "record": filestorage.TxnHeaderSize + 27} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T, s *site) {
				backup, backedUp, damaged := s.o.Backup, make(chan struct{}), make(chan struct{})
				pause := sync.OnceFunc(func() { close(backedUp); <-damaged })
				s.o.Backup = func(ctx context.Context, b history.Boundary) error {
					defer pause()
					return backup(ctx, b)
				}
				s.o.Blobs.None = true
				s.run()
				<-backedUp
				pos := s.g.Size()
				_, err := s.g.Commit("", "", fixtures.Record{OID: 9000, Data: []byte("x")})
				require.NoError(t, err)
				s.commit(2)
				f, err := os.OpenFile(s.g.Path(), os.O_WRONLY, 0)
				require.NoError(t, err)
				defer f.Close()
				_, err = f.WriteAt([]byte{filestorage.StatusVoted}, pos+offset)
				require.NoError(t, err)
				close(damaged)
				s.until(s.target, "the commits after the damage")
				_, isFound := finding.Open(t.Context(), s.g.Path(), nil).Get(finding.DamagedData)
				require.True(t, isFound)
				s.commit(1)
				s.until(s.target, "and the next commit")
			})
		})
	}
}
