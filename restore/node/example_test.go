package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/node"
)

func Example() {
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	data := filepath.Join(dir, "Data.fs")
	if err := os.WriteFile(data, []byte("FS30"), 0o600); err != nil {
		panic(err)
	}

	_, ok, err := node.ReadState(context.Background(), data)
	fmt.Println(ok, err) // a master that never was a standby

	err = node.State{Role: node.Standby, Condition: node.ConditionOf(nil)}.Write(data)
	fmt.Println(err)
	st, ok, err := node.ReadState(context.Background(), data)
	fmt.Println(st.Role, st.Condition.Name, ok, err)

	_, err = node.Backup(context.Background(), incremental.BackupOptions{Data: data, Repository: backend.Dir(dir)})
	fmt.Println(err)
	// Output:
	// false <nil>
	// <nil>
	// standby current true <nil>
	// this host is a standby: only a master is backed up or hands over
}
