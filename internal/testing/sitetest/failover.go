package sitetest

import (
	"slices"
	"strings"
	"time"
)

// failover is the loss of the master, and its return as a standby.
type failover struct {
	*site
	// newest is the newest state in a copy that the standby can read; nil: the one in the directory.
	newest database
}

func (f failover) run() {
	defer func(was bool) { f.isDisturbed = was }(f.isDisturbed)
	f.isDisturbed = true
	f.promote()
	f.resume()
	f.rejoin()
}

// promote requires the standby to end with the newest state, and its dry run to say so. It returns the output.
func (f failover) promote(options ...string) (printed string) {
	f.note("FAILOVER")
	line := append([]string{"promote"}, options...)
	dryRun := slices.Concat(line, []string{"--dry-run"})
	want := f.newest
	if want == nil {
		want = f.newestIn(directory)
	}
	var plan struct {
		Last string `json:"last_tid"`
	}
	f.query(f.standby, &plan, dryRun...)
	if last := want.lastTID(); !strings.HasSuffix(plan.Last, last) {
		f.site.run(f.standby, dryRun...) // for the trace
		f.t.Errorf("newest: the dry run of promote ends with %q, but a copy has %s", plan.Last, last)
	}

	code, printed := f.site.run(f.standby, line...)
	if code != 0 {
		f.fail("steps: promote exits with code %d", code)
	}
	f.master, f.standby = f.standby, f.master
	f.observe()
	db, err := want.withEmptyEnd(f.read(f.master + live + "Data.fs"))
	if err != nil {
		f.fail("newest: the promoted Data.fs must have the state up to %s, but %v", want.lastTID(), err)
	}
	f.become(db)
	return printed
}

// resume makes the first commit and backup of the new master.
func (f failover) resume() {
	time.Sleep(time.Minute)
	f.commit()
	f.scheduled(f.master, "backup")
}

func (f failover) rejoin() {
	f.mustRun(f.standby, "rejoin")
	f.scheduled(f.standby, "watch", "--once")
	f.observe()
	f.pass(time.Minute)
}

// newestIn returns the state of the last increment of a copy.
func (m model) newestIn(where string) database {
	all := m.increments(where)
	return m.states[all[len(all)-1].Content.EndHash]
}
