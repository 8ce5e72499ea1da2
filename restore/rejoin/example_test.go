package rejoin_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

// A former master comes back after its standby was promoted, with a transaction that only it has.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repository := backend.Dir(filepath.Join(dir, "repository"))
	former, other := filepath.Join(dir, "bms1", "Data.fs"), filepath.Join(dir, "bms2", "Data.fs")
	for _, d := range []string{string(repository), filepath.Dir(former), filepath.Dir(other)} {
		if err := os.Mkdir(d, 0o755); err != nil {
			panic(err)
		}
	}
	commit := func(server *fixtures.Grower, seed uint64) {
		if _, err := server.CommitRandom(rand.New(rand.NewPCG(seed, 0)), 3, 400); err != nil {
			panic(err)
		}
	}
	backup := func(data string) {
		if _, err := node.Backup(ctx, incremental.BackupOptions{Data: data, Repository: repository}); err != nil {
			panic(err)
		}
	}
	server, err := fixtures.Create(former, fixtures.Options{})
	if err != nil {
		panic(err)
	}
	commit(server, 1)
	backup(former)
	if _, err := standby.Watch(ctx, standby.WatchOptions{Source: repository, Data: other, Once: true}); err != nil {
		panic(err)
	}
	commit(server, 2) // never backed up
	server.Close()

	if _, err := standby.Promote(ctx, standby.PromoteOptions{Source: repository, Data: other}); err != nil {
		panic(err)
	}
	if server, err = fixtures.Open(other, fixtures.Options{}); err != nil {
		panic(err)
	}
	commit(server, 3)
	server.Close()
	backup(other)

	res, err := rejoin.Run(ctx, rejoin.Options{Data: former, Source: repository})
	if err != nil {
		panic(err)
	}
	_, err = os.Stat(res.Saved)
	fmt.Println(res.Way, res.Only.Transactions, err)
	watched, err := standby.Watch(ctx, standby.WatchOptions{Source: repository, Data: former, Once: true})
	fmt.Println(watched.Increments, watched.State.Condition.Name, err)
	// Output:
	// deltas 1 <nil>
	// 1 current <nil>
}
