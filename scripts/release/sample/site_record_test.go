package main

import (
	"regexp"
	"slices"

	"github.com/stretchr/testify/require"
)

func (o offSite) resumeSiteRecord(s *site) {
	from := o.url(s, readerKey)

	// A new host gets the settings of the site.
	s.mkdir("bms3/etc")
	s.run("bms3", "init --standby --target "+from+writeZEOConf(s, "bms3"))
	config := string(s.read("bms3/etc/zodbrepl.yaml"))
	require.Regexp(s.t, `(?m)^ *keep-last: "?10\b`, config)
	require.Regexp(s.t, `(?m)^ *prune-targets: true\b`, config)
	require.Regexp(s.t, `(?m)^ *time-zone: "?`+siteZone, config)

	// A new master prunes by the longer policy of the record.
	s.run("bms2", "promote --data bms2/Data.fs --from "+from)
	o.requireLongerPolicy(s)
}

// requireLongerPolicy requires that the daily prune of bms2 removes no chain that the policy of bms1 retains.
func (o offSite) requireLongerPolicy(s *site) {
	for range 2 {
		s.clock = s.clock.AddDate(0, 0, 1)
		o.backUpWithShortPolicy(s)
	}
	chains := len(s.moments("retained", "promoted")) // each commit has had a full backup
	s.requireChains(o.url(s, readerKey), slices.Repeat([]int{1}, chains)...)
}

func resumeInheritedPolicy(s *site) {
	require.Contains(s.t, s.run("bms2", "status --config bms2.yaml"), "keep-last: 10", "from the hint")
	plainDirectory.requireLongerPolicy(s)
}

// The commands have no variable for the bucket, so only the stored file can give them the bucket.
func resumeAccessKey(s *site) {
	plainBucket.serve(s, func() {
		s.moveAccessKey(s.only("bms1/etc/access-keys/*"))
		s.env = nil
		config := " --config " + initConfig("bms1")

		today := s.commit("bms1", "today", small)
		s.run("bms1", "backup"+config)
		s.requireMoments(plainBucket.url(s, "")+" --key bms1/etc/keys/recovery.key"+config, s.last("first"), today)
		require.Contains(s.t, s.run("bms1", "status"+config), "recovery.key, which is still on this master")
	})
}

// moveAccessKey gives a stored access key the endpoint of this test's server, whose port differs in every run.
func (s *site) moveAccessKey(name string) {
	endpoint := regexp.MustCompile(`http://127\.0\.0\.1:\d+`)
	require.Regexp(s.t, endpoint, string(s.read(name)))
	s.write(name, endpoint.ReplaceAll(s.read(name), []byte(s.bucket.Endpoint)))
}
