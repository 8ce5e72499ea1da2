package repair

import (
	"context"
	"fmt"
	"io"
	"os"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
)

// The file <Data.fs>.overwritten-<stamp> has the bytes that one repair has replaced:
//
//	zodbrepl overwritten 1\n
//	<position> <length>\n<bytes>     for each range; the numbers are decimal
const (
	savedExt  = ".overwritten-"
	savedHead = "zodbrepl overwritten " + string('0'+OverwrittenFormat) + "\n"
)

// OverwrittenFormat is the format of the files of overwritten bytes. They are for people: no command reads them.
const OverwrittenFormat = 1

// save stores the ranges of the Data.fs at the path data in a new file, durably. The caller holds the lock.
func save(ctx context.Context, data string, f io.ReaderAt, ranges []scrub.Range) (path string, err error) {
	now := clock.Now(ctx)
	for stamp := repository.StampAt(now); ; stamp = stamp.Next(now) {
		path = data + savedExt + string(stamp)
		if _, err := os.Lstat(path); err != nil {
			break
		}
	}
	return path, durable.Write(path, data, func(w io.Writer) error {
		_, err := io.WriteString(w, savedHead)
		for _, r := range ranges {
			if err == nil {
				_, err = fmt.Fprintf(w, "%d %d\n", r.Start, r.End-r.Start)
			}
			if err == nil {
				_, err = io.Copy(w, io.NewSectionReader(f, r.Start, r.End-r.Start))
			}
		}
		return err
	})
}
