package restore_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/restore"
)

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repository, data := backend.Dir(filepath.Join(dir, "repository")), filepath.Join(dir, "Data.fs")
	if err := os.Mkdir(string(repository), 0o755); err != nil {
		panic(err)
	}
	server, err := fixtures.Create(data, fixtures.Options{})
	if err != nil {
		panic(err)
	}
	if _, err := server.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 400); err != nil {
		panic(err)
	}
	moment := server.LastTID()
	want, _ := os.ReadFile(data)
	if _, err := server.CommitRandom(rand.New(rand.NewPCG(3, 4)), 3, 400); err != nil {
		panic(err)
	}
	if _, err := incremental.Backup(ctx, incremental.BackupOptions{Data: data, Repository: repository}); err != nil {
		panic(err)
	}
	server.Close()

	output := filepath.Join(dir, "recovered.fs")
	res, err := restore.Recover(
		ctx,
		restore.RecoverOptions{Source: repository, Output: output, At: catalog.MomentAt(moment)},
	)
	fmt.Println(res.LastTID == moment, err)
	got, _ := os.ReadFile(output)
	fmt.Println(bytes.Equal(want, got))
	// Output:
	// true <nil>
	// true
}
