package continuity

import (
	"context"
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/durable"
)

// Restoring describes a recovered Data.fs as it was before init appended empty transactions, which end its signature.
type Restoring struct {
	End      int64
	Modified time.Time
}

const (
	restoringFormat = "%d %d\n"
	maxRestoring    = 64
)

// RestoringFile returns the path of the file that has the Restoring of a Data.fs. It may be empty.
func RestoringFile(data string) string { return data + ".zodbrepl-restoring" }

// Write stores r beside a Data.fs, durably.
func (r Restoring) Write(data string) error {
	return durable.WritePublic(RestoringFile(data), fmt.Appendf(nil, restoringFormat, r.End, r.Modified.UnixNano()))
}

// ReadRestoring returns the Restoring of a file. ok is false if it has none, or if no transaction ends there: a server
// may have packed the file since.
func ReadRestoring(f *filestorage.File) (r Restoring, ok bool) {
	text, _ := durable.ReadFile(RestoringFile(f.Name()), maxRestoring)
	var modified int64
	if _, err := fmt.Sscanf(string(text), restoringFormat, &r.End, &modified); err != nil {
		return r, false
	}
	r.Modified = time.Unix(0, modified)
	_, ok, _ = f.LastBefore(r.End)
	return r, ok
}

// IsRecovered reports whether a file is the signed result of a recovery, followed by nothing but the empty
// transactions of init. The arguments are those of ReadSignature.
func IsRecovered(ctx context.Context, f *filestorage.File, zeros history.Zeros, rollback history.Name) bool {
	if _, isSigned := ReadSignature(f, zeros, rollback); isSigned {
		return true
	}
	r, ok := ReadRestoring(f)
	if !ok {
		return false
	}
	if _, wasSigned := signatureAt(f, r.End, r.Modified, zeros, rollback); !wasSigned {
		return false
	}

	committed, err := f.Committed(ctx, r.End)
	if err != nil || committed.Tail == filestorage.TailDamaged {
		return false
	}
	for t, err := range f.Backwards(committed.End) {
		if err != nil || t.Pos < r.End || !t.IsEmpty() {
			return err == nil && t.Pos < r.End
		}
	}
	return false
}
