package sftp_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/ssh"
)

func TestALongHistoryIsListedLocallyAndOverSFTP(t *testing.T) {
	testkit.Long(t, "it creates 410,000 names")
	const minutes = backend.MaxNames + 10_000
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	var first string
	for i := range int64(minutes) {
		path := filepath.Join(s.Dir, string(repository.StampAt(time.Unix(1_700_000_000+60*i, 0)))+".deltafsz")
		if i%30_000 == 0 { // a file may have as many links everywhere
			first = path
			require.NoError(t, os.WriteFile(first, nil, 0o644))
		} else if err := os.Link(first, path); err != nil {
			t.Fatal(err)
		}
	}
	for _, src := range []backend.Source{backend.Dir(s.Dir), open(t, s, ssh.Options{})} {
		entries, err := src.List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, minutes, len(entries))
	}
}
