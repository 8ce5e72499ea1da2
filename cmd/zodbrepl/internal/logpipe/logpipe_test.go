package logpipe

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestAReaderThatReturnsLearnsOfTheGap(t *testing.T) {
	for next, want := range map[string]string{"fourth": `zodbrepl: .*dropped: 2\n`, "<6>{}": `\{.*dropped: 2"\}\n`} {
		synctest.Test(t, func(t *testing.T) {
			r, to := io.Pipe()
			w := &writer{to: to}
			for _, line := range []string{"first", "second", "third"} {
				fmt.Fprintln(w, line)
			}
			require.True(t, HasLost(w))

			read := make(chan []byte)
			go func() {
				all, _ := io.ReadAll(r)
				read <- all
			}()
			synctest.Wait()
			fmt.Fprintln(w, next)
			to.Close()
			require.Regexp(t, "^first\n"+want+next+"\n$", string(<-read))
		})
	}
}
