package main

import (
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// unused names options that a command would not look at in one of its modes. To give one on the command line is an
// error there: who gives --tls-cert must not find out later that there was no TLS. What the configuration has, or the
// environment, is for all modes.
type unused struct {
	options string
	why     string
	when    func(*values) bool
}

func with(name string) func(*values) bool {
	return func(v *values) bool { return v.text(name) != "" }
}

func without(name string) func(*values) bool {
	return func(v *values) bool { return v.text(name) == "" }
}

const (
	forZEO  = "zeo-storage zeo-cert zeo-key zeo-clients"
	forHTTP = "http-name http-users tls-cert tls-key"
)

// unusedOptions are those of each command.
var unusedOptions = map[string][]unused{
	"backup": {
		{forHTTP, "requires --http", without("http")},
		{"key", "requires --ship: the master's own repository is never encrypted",
			func(v *values) bool { return site.IsKey(v.text("key")) && without("ship")(v) }},
	},
	"check-fs": {{"blobs", "requires --objects", func(v *values) bool { return !v.isOn("objects") }}},
	"export": {
		{"repository scratch jobs", "cannot be used with --data, which is read as it is", with("data")},
		{"path removed-in", "cannot be used with --oid, which names the object", with("oid")},
		{"at", "cannot be used with --removed-in, which takes the state before that transaction", with("removed-in")},
	},
	"recover": {{"at stdout discard unverified",
		"cannot be used with --if-missing, which writes the newest state to a new file",
		func(v *values) bool { return v.isOn("if-missing") }}},
	"repair": {{"blobs", "requires --data; a repository is repaired with its blobs", without("data")}},
	"ship": {{"all anew prune-targets", "cannot be used with --begin, which sends no backup",
		func(v *values) bool { return v.isOn("begin") }}},
	"watch": {
		{forZEO + " zeo-blobs", "requires --zeo", without("zeo")},
		{forHTTP, "requires --http", without("http")},
		{"exec", "requires --accept-handover", func(v *values) bool { return !v.isOn("accept-handover") }},
	},
	"serve": {
		{forZEO + " at scratch blobs", "requires --zeo", without("zeo")},
		{forHTTP + " http refresh from target max-age max-lag max-drill-age max-verify-age min-free min-free-for",
			"cannot be used with --zeo, which serves only ZEO clients", with("zeo")},
		{"data blobs", "cannot be used with --at, which recovers the Data.fs and its blobs", with("at")},
		{"repository scratch",
			"has no effect with --data, which is served as it is; to recover, replace --data with --at",
			func(v *values) bool {
				return with("zeo")(v) && with("data")(v) && !with("at")(v)
			}},
	},
}

// checkUsed returns an error if the command would not look at one of the options of its command line.
func (l commandLine) checkUsed(v *values) error {
	for _, u := range unusedOptions[l.command.name] {
		for name := range strings.FieldsSeq(u.options) {
			if slices.ContainsFunc(l.given, func(o givenOption) bool { return o.name == name }) && u.when(v) {
				return fault.New(fault.Usage, "%s: --%s %s", l.command.name, name, u.why)
			}
		}
	}
	return nil
}
