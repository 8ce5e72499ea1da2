package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
)

func TestPromoteTellsARejectedLoginFromALostRepository(t *testing.T) {
	for _, kind := range []string{"sftp", "bucket"} {
		t.Run(kind, func(t *testing.T) {
			p := newPair(t, sshtest.Options{})
			url, lost := p.url(), p.url()+"/lost"
			if kind == "bucket" {
				server := s3test.Start(t)
				url, lost = server.URL("p", "key=none"), server.URL("lost")
			}
			p.run(0, "ship", "-r", "repo", "--target", url)
			p.run(0, "watch", "--once", "--from", url, "--data", "standby.fs")
			t.Run("rejected", func(t *testing.T) {
				sshtest.NewHome(t).Trust(p.server)
				t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
				require.Contains(t, said(t, 3, "promote --data standby.fs --from "+url), "--no-drain")
			})
			p.run(3, "promote", "--data", "standby.fs", "--from", lost)
			stdout, _ := p.run(0, "promote", "--data", "standby.fs", "--from", lost, "--outage-limit", "1s")
			require.Contains(t, stdout, "does not exist")
		})
	}
}
