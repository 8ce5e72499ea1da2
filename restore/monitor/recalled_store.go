package monitor

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/durable"
)

// A service reads the status every few seconds, and may have no right to write. So the process keeps what it cannot
// store. Both maps are caches that each reading verifies against the bucket.
var (
	unstoredMemos sync.Map // by the path of the file that the memo replaces; an empty one hides that file
	seenEnds      sync.Map // by bucket, the last entries of the epochs in its latest listing
)

func loadMemo(ctx context.Context, file string) ([]byte, error) {
	if b, ok := unstoredMemos.Load(file); ok {
		return b.([]byte), nil
	}
	return backend.ReadSmall(ctx, backend.Dir(filepath.Dir(file)), filepath.Base(file), maxMemo)
}

// storeMemo replaces a memo. Without content it removes the memo.
func storeMemo(ctx context.Context, file string, content []byte) {
	if content != nil && backend.WriteFile(ctx, backend.Dir(filepath.Dir(file)), filepath.Base(file), content) == nil {
		unstoredMemos.Delete(file)
		return
	}
	if err := durable.Remove(file); content == nil && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		unstoredMemos.Delete(file)
		return
	}
	unstoredMemos.Store(file, content)
}

// noteEnds remembers where the epochs end in a sorted listing of a bucket's log.
func noteEnds(where string, listed []string) {
	var ends []history.Name
	for _, file := range listed {
		name, err := history.ParseName(file)
		switch n := len(ends); {
		case err != nil:
		case n > 0 && ends[n-1].Epoch == name.Epoch:
			ends[n-1] = name
		default:
			ends = append(ends, name)
		}
	}
	seenEnds.Store(where, ends)
}
