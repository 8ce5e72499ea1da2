package transport_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/transport"
)

// A place is the same interface on this host and on another one. This one is a local directory.
func ExampleOpen() {
	dir, err := os.MkdirTemp("", "repository")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	place, err := transport.Open("file://"+dir, transport.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer place.Close()
	err = backend.WriteFile(context.Background(), place, "note", []byte("text"))
	entries, _ := place.List(context.Background(), "")
	fmt.Println(len(entries), entries[0].Name(), err)
	// Output: 1 note <nil>
}

// Every spelling of a place has one full name.
func ExampleTargetName() {
	fmt.Println(transport.TargetName("SFTP://Bms2:022/srv/../increments/"))
	fmt.Println(transport.TargetName("file:///srv/repository/"))
	// Output:
	// sftp://bms2:22/increments
	// /srv/repository
}

// The second run has nothing to send.
func ExampleShip() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	repository, target := backend.Dir(filepath.Join(dir, "repository")), filepath.Join(dir, "mount")
	for _, d := range []string{string(repository), target} {
		if err := os.Mkdir(d, 0o755); err != nil {
			panic(err)
		}
	}
	server, err := fixtures.Create(filepath.Join(dir, "Data.fs"), fixtures.Options{})
	if err != nil {
		panic(err)
	}
	defer server.Close()
	if _, err := server.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 400); err != nil {
		panic(err)
	}
	o := incremental.BackupOptions{Data: server.Path(), Repository: repository}
	if _, err := incremental.Backup(ctx, o); err != nil {
		panic(err)
	}

	// A target is a path, or a URL such as sftp://zope@bms2/srv/increments.
	for range 2 {
		res, err := transport.Ship(ctx, transport.ShipOptions{Repository: repository, Targets: []string{target}})
		fmt.Println(len(res[0].Increments), err)
	}
	// Output:
	// 1 <nil>
	// 0 <nil>
}
