package standby_test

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
	"zodbrepl/restore/standby"
)

// exampleRepository returns a repository with one backup, and the Data.fs that it was made of.
func exampleRepository(dir string) (repository backend.Dir, master string, err error) {
	repository, master = backend.Dir(filepath.Join(dir, "repository")), filepath.Join(dir, "Data.fs")
	g, err := fixtures.Create(master, fixtures.Options{})
	if err != nil {
		return "", "", err
	}
	defer g.Close()
	if _, err := g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 400); err != nil {
		return "", "", err
	}
	if err := os.Mkdir(string(repository), 0o755); err != nil {
		return "", "", err
	}
	_, err = incremental.Backup(context.Background(), incremental.BackupOptions{Data: master, Repository: repository})
	return repository, master, err
}

func Example() {
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repository, master, err := exampleRepository(dir)
	if err != nil {
		panic(err)
	}
	data := filepath.Join(dir, "standby", "Data.fs")
	if err := os.Mkdir(filepath.Dir(data), 0o755); err != nil {
		panic(err)
	}

	res, err := standby.Watch(context.Background(), standby.WatchOptions{Source: repository, Data: data, Once: true})
	fmt.Println(res.Increments, res.State.Condition.Name, err)

	promoted, err := standby.Promote(context.Background(), standby.PromoteOptions{Source: repository, Data: data})
	fmt.Println(promoted.Epoch, promoted.Unapplied, err)

	want, _ := os.ReadFile(master)
	got, _ := os.ReadFile(data)
	fmt.Println(len(got) > 0, bytes.Equal(want, got))
	// Output:
	// 1 current <nil>
	// 2 0 <nil>
	// true true
}
