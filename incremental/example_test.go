package incremental_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/verify"
)

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repo := backend.Dir(filepath.Join(dir, "repository"))
	if err := os.Mkdir(string(repo), 0o755); err != nil {
		panic(err)
	}
	server, err := fixtures.Create(filepath.Join(dir, "Data.fs"), fixtures.Options{}) // a ZEO server, as it were
	if err != nil {
		panic(err)
	}
	defer server.Close()

	rng := rand.New(rand.NewPCG(1, 2))
	for range 3 {
		if _, err := server.CommitRandom(rng, 3, 400); err != nil {
			panic(err)
		}
		res, err := incremental.Backup(ctx, incremental.BackupOptions{Data: server.Path(), Repository: repo})
		fmt.Println(res.Action, err)
	}
	res, err := incremental.Backup(ctx, incremental.BackupOptions{Data: server.Path(), Repository: repo})
	fmt.Println(res.Action, err)

	verified, err := verify.Repository(ctx, repo, verify.Options{})
	fmt.Println(len(verified.Chains), len(verified.Chains[0].Increments), err)
	// Output:
	// full <nil>
	// delta <nil>
	// delta <nil>
	// none <nil>
	// 1 3 <nil>
}
