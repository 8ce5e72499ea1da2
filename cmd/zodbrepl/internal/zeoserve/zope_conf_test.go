package zeoserve

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/zeo"
)

func TestTheSectionForZopeHasAnAddressForAClient(t *testing.T) {
	databases := []Database{{StorageName: "a$b\nc"}}
	for listen, want := range map[*zeo.ListenOptions]string{
		{Network: "tcp", Address: "[::1]:8101"}:   "[::1]:8101",
		{Network: "tcp", Address: "0.0.0.0:8101"}: "127.0.0.1:8101",
		{Network: "tcp", Address: "[::]:0"}:       "127.0.0.1:PORT",
		{Network: "unix", Address: "/run/$HOME"}:  "/run/$$HOME",
	} {
		section := zopeConf(*listen, "", databases, nil)
		require.Regexp(t, `(?m)^ +storage a\$\$b.+c$`, section)
		require.Contains(t, section, " server "+want+"\n")
	}
}
