package page

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChainsHaveOneZoneAndCountSharedBlobsOnce(t *testing.T) {
	defer func(was *time.Location) { time.Local = was }(time.Local)
	time.Local = time.FixedZone("CET", 3600)
	made := time.Date(2026, 3, 1, 10, 30, 0, 0, time.UTC)
	chain := ChainSpan{Increments: []Made{{made, 1 << 20}}, Blobs: 20 << 20}
	v := chainsOf(Past{Chains: []ChainSpan{chain, chain}}, Moment{made, made})
	require.Equal(t, "2 increments since 10:30, and at least 20.0 MiB of blobs", v.Text)
	require.Equal(t, []string{"1.0 MiB", "1.0 MiB"}, []string{v.Rows[0].Size, v.Rows[1].Size})
}
