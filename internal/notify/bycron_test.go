package notify

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestCronIsFoundAlsoWhereItsProcessIsHidden(t *testing.T) {
	for _, c := range []struct {
		name, parent, service string
		want                  bool
	}{
		{"cron", "7 (CRON) S 0", "session-1.scope", true},
		{"another parent", "7 (tmux: server) S 0", "cron.service", false},
		{"a hidden cron", "", "cron.service", true},
		{"another hidden parent", "", "ssh.service", false},
	} {
		proc := fstest.MapFS{"9/stat": {Data: []byte("9 (sh) S 7")},
			"self/cgroup": {Data: []byte("0::/system.slice/" + c.service + "\n")}}
		if c.parent != "" {
			proc["7/stat"] = &fstest.MapFile{Data: []byte(c.parent)}
		}
		require.Equal(t, c.want, startedByCron(proc, 9), c.name)
	}
}
