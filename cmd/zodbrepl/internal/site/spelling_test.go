package site

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAURLMayBeAbbreviatedButNotContradicted(t *testing.T) {
	const server, bucket = "sftp://zope@bms2:2222/srv/zodb", "s3://backups/site?endpoint=https://s3.example.org"
	for _, c := range []struct {
		short, full string
		want        bool
	}{
		{"sftp://BMS2/srv/zodb/", server, true},
		{"zope@bms2:/srv/zodb", server, true},
		{"s3://backups/site/", bucket, true},
		{"sftp://root@bms2/srv/zodb", server, false},
		{"sftp://bms2:22/srv/zodb", server, false},
		{"/srv/zodb", server, false},
		{"bms2", server, false},
		{"s3://backups/site?endpoint=https://other.example.org", bucket, false},
	} {
		require.Equal(t, c.want, Parse(c.short).Abbreviates(Parse(c.full)), c.short)
	}
}
