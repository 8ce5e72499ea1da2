package setup

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

func TestInitSuggestsTheUnitsOnlyWhereTheyWork(t *testing.T) {
	fi, err := os.Stat("/")
	require.NoError(t, err)
	for _, c := range []struct{ config, owner, data, obstacle string }{
		{app.DefaultConfig, "zope", "/srv/Data.fs", ""},
		{"/srv/z.yaml", "zope", "/srv/Data.fs", "ZODBREPL_CONFIG=/srv/z.yaml"},
		{app.DefaultConfig, "plone", "/srv/Data.fs", "User=plone"},
		{app.DefaultConfig, "zope", "/home/zope/Data.fs", "protects /home"},
	} {
		sites := app.NewHost(c.config)
		s := newSetup(&host{options: &options{}, sites: sites, file: sites.Default})
		s.Config = c.config
		s.Databases = []*initDatabase{{Name: "main", Data: c.data, owner: app.Owner{File: fi, Name: c.owner}}}
		s.addSteps(true)
		require.Equal(t, c.obstacle == "", s.Here[0].Commands[0] == "systemctl enable --now zodbrepl-live@main")
		for i, job := range []string{"verify", "drill"} {
			line := s.Here[2+i].Commands[0]
			require.Contains(t, line, job)
			require.Equal(t, c.obstacle == "", line == "systemctl enable --now zodbrepl-"+job+".timer")
		}
		require.Contains(t, strings.Join(s.Warnings, ""), c.obstacle)
	}
}
