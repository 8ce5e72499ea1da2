package live_test

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/restore"
)

func TestCommitsAfterAChangeOfTheMagicComeWithANewChain(t *testing.T) {
	for name, commits := range map[string]int{"with commits": 2, "without": 0} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T, s *site) {
				f, err := os.OpenFile(s.g.Path(), os.O_WRONLY, 0)
				require.NoError(t, err)
				defer f.Close()
				_, err = f.WriteAt([]byte("FS21"), 0)
				require.NoError(t, err)
				for s.g.Size() < 2*repository.EndHashSpan {
					s.commit(10)
				}
				s.run()
				s.commit(1)
				s.until(s.target, "the old chain")
				old := s.g.Size()

				_, err = f.WriteAt([]byte("FS30"), 0)
				require.NoError(t, err)
				s.commit(commits)
				require.Eventually(t, func() bool {
					var got bytes.Buffer
					_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.target, Stdout: &got,
						Jobs: 1})
					converted := bytes.HasPrefix(got.Bytes(), []byte("FS30"))
					return err == nil && (converted || int64(got.Len()) > old)
				}, time.Minute, 200*time.Millisecond)
				var got bytes.Buffer
				_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: s.target, Stdout: &got, Jobs: 1})
				require.NoError(t, err)
				require.Equal(t, "FS30", got.String()[:4])
			})
		})
	}
}
