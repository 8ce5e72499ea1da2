package runner

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

func TestALevelCountsOnceItHasLasted(t *testing.T) {
	const ok, warning, critical, unknown = triage.OK, triage.Warning, triage.Critical, triage.Unknown
	type levels = []triage.Level
	type check struct {
		second          int
		found, reported levels // reported nil: nothing is reported, not even an end
	}
	for name, checks := range map[string][]check{
		"a healthy start":     {{0, nil, levels{}}},
		"a job that restarts": {{0, levels{critical}, nil}, {10, nil, nil}, {20, nil, levels{}}},
		"a problem and its end": {{0, levels{critical}, nil}, {10, levels{critical}, levels{critical}},
			{70, nil, nil}, {80, nil, levels{}}},
		"a short outage": {{0, levels{unknown}, nil}, {240, levels{unknown}, nil}, {300, nil, nil}},
		"a long outage":  {{0, levels{unknown}, nil}, {300, levels{unknown}, levels{unknown}}},
		"an outage ends no problem": {{0, levels{critical}, nil}, {10, levels{critical}, levels{critical}},
			{70, levels{unknown}, nil}, {130, levels{unknown}, nil}},
		"an outage delays no critical problem": {{0, levels{critical, unknown, ok}, nil},
			{10, levels{critical, unknown, ok}, levels{critical}}},
		"a lasting warning confirms nothing else": {{0, levels{warning}, nil}, {10, levels{warning}, levels{warning}},
			{70, levels{critical, warning}, nil}},
	} {
		t.Run(name, func(t *testing.T) {
			a, began := alarms{confirm: 10 * time.Second, unknown: 5 * time.Minute}, time.Now()
			for _, c := range checks {
				var found []monitor.Finding
				for _, level := range c.found {
					found = append(found, monitor.Finding{Level: level})
				}
				confirmed, isSettled := a.judge(found, began.Add(time.Duration(c.second)*time.Second))
				require.Equal(t, c.reported != nil, isSettled, c.second)
				if isSettled {
					require.Len(t, confirmed, len(c.reported), c.second)
				}
			}
		})
	}
}

func TestAProblemStaysTheSameWhileItsFiguresChange(t *testing.T) {
	id := func(text string) string {
		return problemOf(monitor.Finding{Level: triage.Critical, Text: text}).ID.String()
	}
	require.Equal(t, id("/mnt/a has been missing 1 transaction for 59m 3s"),
		id("/mnt/a has been missing 12 transactions for 2 days"))
	require.Equal(t, id("/mnt/a: 1.2 GiB are free"), id("/mnt/a: 900 MiB are free"))
	require.NotEqual(t, id("/mnt/disk1: 1 GiB are free"), id("/mnt/disk2: 1 GiB are free"))
	require.NotEqual(t, id("/mnt/a: 1 GiB are free"),
		problemOf(monitor.Finding{Level: triage.Warning, Text: "/mnt/a: 1 GiB are free"}).ID.String())
}

func TestAnExaminationThatKeepsFailingBecomesWeekly(t *testing.T) {
	var a attempt
	var pauses []time.Duration
	for range 7 {
		a = a.next(1, time.Time{})
		pauses = append(pauses, a.pause.Round(time.Hour)/time.Hour)
	}
	require.Equal(t, []time.Duration{1, 4, 16, 64, 172, 172, 172}, pauses)
	require.Equal(t, week, a.next(codeDamaged, time.Time{}).pause, "damage is a result")
	require.Equal(t, time.Hour, a.next(0, time.Time{}).next(1, time.Time{}).pause)
}

// scripted returns a job whose program is a shell script, which appends its command to a file.
func scripted(t *testing.T, script string) (j *job, p *Plan, started func() string) {
	dir := t.TempDir()
	path := filepath.Join(dir, "program")
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\necho $1 >>$0.log\n"+script), 0o755))
	j = &job{program: Program{Path: path, Environment: os.Environ()}, timing: DefaultTiming,
		log: slog.New(slog.DiscardHandler)}
	t.Cleanup(j.stop)
	return j, &Plan{Data: filepath.Join(dir, "Data.fs")}, func() string {
		content, _ := os.ReadFile(path + ".log")
		return string(content)
	}
}

func runToEnd(j *job, p *Plan, st node.State) {
	j.start(p, st)
	if j.child != nil {
		<-j.child.ended
	}
	j.reap(p, st)
}

func TestADivergedJobWaitsForAPerson(t *testing.T) {
	j, p, started := scripted(t, "exit 5")
	require.NoError(t, os.WriteFile(p.Data, nil, 0o644))
	standby := node.State{Role: node.Standby}
	runToEnd(j, p, standby)
	require.Contains(t, j.problem().Text, "watch has ended: exit status 5")

	require.NoError(t, os.WriteFile(p.Data, []byte("a commit"), 0o644))
	runToEnd(j, p, standby)
	require.Equal(t, "watch\n", started(), "each attempt may download a full backup")

	require.NoError(t, standby.Write(p.Data))
	runToEnd(j, p, standby)
	require.Equal(t, "watch\nwatch\n", started())
}

func TestANewMasterIsBackedUpAlsoIfItsServerWasNotStarted(t *testing.T) {
	j, p, started := scripted(t, "exit 3")
	for range 2 {
		runToEnd(j, p, node.State{Role: node.Promoted, Unserved: true})
	}
	require.Equal(t, "watch\nbackup\n", started())
}

func TestAJobThatHangsIsKilled(t *testing.T) {
	j, p, _ := scripted(t, "trap '' TERM; exec sleep 1000")
	j.start(p, node.State{})
	hanging := j.child
	j.reap(p, node.State{})
	require.NotNil(t, j.child)

	j.timing.Hang = 0
	j.reap(p, node.State{})
	require.True(t, hanging.hasEnded())
	require.Contains(t, j.problem().Text, "made no progress")
}

func TestNoExaminationOfANewMasterBeginsBeforeItsFirstBackup(t *testing.T) {
	standby, unserved := node.State{Role: node.Standby}, node.State{Role: node.Promoted, Unserved: true}
	for name, c := range map[string]struct {
		job    string
		st     node.State
		begins bool
	}{
		"a standby that has caught up":          {Watch, standby, true},
		"watch starts the server of the master": {Watch, unserved, false},
		"watch has not noticed the promotion":   {Watch, node.State{Role: node.Promoted}, false},
		"the backup of a master":                {Backup, node.State{Role: node.Promoted}, true},
		"the same, without a server":            {Backup, unserved, true},
		"the backup of a former master":         {Backup, standby, false},
	} {
		j := job{name: c.job, child: &child{}}
		j.child.news.isWell = true
		require.Equal(t, c.begins, j.isWell(c.st), name)
	}
}
