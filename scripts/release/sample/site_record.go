package main

import "github.com/stretchr/testify/require"

// The scenarios of this file leave the site's record in a target, and the files that init writes on a host.

const (
	siteRecord = offSiteDir + "/zodbrepl.site"
	siteZone   = "Asia/Tokyo"
)

// configureHost writes the configuration of a host that prunes its target, and returns the option that reads it.
func configureHost(s *site, host, target, settings string) string {
	dir := siteRoot + "/" + host
	s.write(host+".yaml", []byte("data: "+dir+"/Data.fs\nblobs: "+dir+"/blobs\nrepository: "+dir+"/repo\n"+
		"targets: ['"+target+"']\nprune-targets: true\ntime-zone: "+siteZone+"\n"+settings))
	return " --config " + host + ".yaml"
}

// makeSiteRecord leaves three chains on a target, which the policy of the master bms1 retains, and the standby bms2.
func (o offSite) makeSiteRecord(s *site) {
	s.backdate(0)
	s.create("bms1")
	s.mkdir("bms2/repo", offSiteDir)
	if o.encrypted {
		s.run("bms1", "keygen -o keys")
	}
	for range 3 {
		s.commit("bms1", "retained", small)
		s.run("bms1", "backup --full"+configureHost(s, "bms1", o.newTarget(s), "keep-last: 10\n"))
	}
	s.watch("bms2", o.url(s, readerKey))
	require.FileExists(s.t, s.path(siteRecord))
}

// backUpWithShortPolicy commits on bms2, and backs it up with a policy that retains one recovery point.
func (o offSite) backUpWithShortPolicy(s *site) {
	s.commit("bms2", "promoted", small)
	s.run("bms2", "backup --full"+configureHost(s, "bms2", o.url(s, writerKey), "keep-last: 1\n"))
}

// makeInheritedPolicy continues makeSiteRecord: bms2 is the master, and has inherited the longer policy of bms1.
func makeInheritedPolicy(s *site) {
	plainDirectory.makeSiteRecord(s)
	s.remove("bms1*")
	s.run("bms2", "promote --data bms2/Data.fs")
	plainDirectory.backUpWithShortPolicy(s)
	require.True(s.t, s.contains(siteRecord, `"inherited_keep"`))
	require.True(s.t, s.contains("bms2/repo/hints/prune", "inherited_keep"))
}

// writeZEOConf writes the zeo.conf of a host, and returns the options of init and its argument.
func writeZEOConf(s *site, host string) string {
	dir := siteRoot + "/" + host
	s.mkdir(host)
	s.write(host+"/zeo.conf",
		[]byte("<filestorage 1>\npath "+dir+"/Data.fs\nblob-dir "+dir+"/blobs\n</filestorage>\n"))
	return " -r " + dir + "/repo -o " + initConfig(host) + " " + host + "/zeo.conf"
}

func initConfig(host string) string { return siteRoot + "/" + host + "/etc/zodbrepl.yaml" }

// makeAccessKey leaves a master that init has set up for an encrypted bucket: its configuration, both keys, and the
// access key of the bucket.
func makeAccessKey(s *site) {
	s.create("bms1")
	s.mkdir("bms1/etc", offSiteDir)
	s.commit("bms1", "first", small)
	plainBucket.serve(s, func() {
		s.env = append(s.bucket.Env(), "AWS_ENDPOINT_URL="+s.bucket.Endpoint)
		s.run("bms1", "init --encrypt --target "+plainBucket.url(s, "")+writeZEOConf(s, "bms1"))
		s.run("bms1", "backup --config "+initConfig("bms1"))
	})
	s.only("bms1/etc/access-keys/*")
}
