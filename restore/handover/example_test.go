package handover_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// The ZEO server of the master was stopped; the watch of the standby accepts.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repo := backend.Dir(filepath.Join(dir, "repository"))
	master, other := filepath.Join(dir, "bms1", "Data.fs"), filepath.Join(dir, "bms2", "Data.fs")
	for _, d := range []string{string(repo), filepath.Dir(master), filepath.Dir(other)} {
		if err := os.Mkdir(d, 0o755); err != nil {
			panic(err)
		}
	}
	server, err := fixtures.Create(master, fixtures.Options{})
	if err != nil {
		panic(err)
	}
	if _, err := server.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 400); err != nil {
		panic(err)
	}
	if _, err := node.Backup(ctx, incremental.BackupOptions{Data: master, Repository: repo}); err != nil {
		panic(err)
	}
	server.Close()

	accepted := make(chan bool)
	go func() {
		res, _ := standby.Watch(ctx, standby.WatchOptions{Source: repo, Data: other, AcceptHandover: true,
			Interval: 10 * time.Millisecond}) // its error says that this node is the master now
		accepted <- res.TookOver
	}()
	for willing := false; !willing; { // the standby reports that it accepts
		statuses, _, err := repository.ReadStandbyStatuses(ctx, repo)
		if err != nil {
			panic(err)
		}
		willing = len(statuses) == 1 && statuses[0].Acceptance != ""
		time.Sleep(10 * time.Millisecond)
	}

	res, err := handover.Run(ctx, handover.Options{Data: master, Repository: repo, Place: repo,
		Poll: 10 * time.Millisecond})
	fmt.Println(res.State, res.Epoch, err)
	fmt.Println(<-accepted)
	st, _, err := node.ReadState(ctx, master)
	fmt.Println(st.Role, err)
	// Output:
	// handed-over 2 <nil>
	// true
	// standby <nil>
}
