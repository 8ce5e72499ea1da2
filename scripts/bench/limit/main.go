// Limit tells how long the work on a file takes without zodbrepl: the limits in the table of make bench. It prints
// seconds.
//
//	limit md5 FILE                 on one core: md5 is one stream, so no number of cores makes it faster
//	limit sha256 FILE              on all cores: reading each MiB, and its SHA-256
//	limit encode CODEC FILE        on one core: what a backup does with the bytes, at the codec's usual level
//	limit verify CODEC FILE        on all cores, each with a share: SHA-256 of the stored bytes, decoding, SHA-256
//	limit recover CODEC FILE OUT   the same without the first, and to write them to a new file, which is removed
//
// The codecs work on some stretches of the file, evenly spread; the time is scaled to the whole of it.
package main

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/codec"
	"zodbrepl/internal/streams"
)

const (
	stretch   = 32 << 20
	stretches = 4
)

func main() {
	seconds, err := measure(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "limit:", err)
		os.Exit(1)
	}
	fmt.Printf("%.6f\n", seconds)
}

func measure(args []string) (float64, error) {
	if len(args) == 2 && args[0] == "md5" {
		return hashing(md5.New(), args[1])
	}
	if len(args) == 2 && args[0] == "sha256" {
		return hashingPieces(args[1])
	}
	if len(args) < 3 {
		return 0, errors.New("usage: limit md5|sha256 FILE, limit encode|verify CODEC FILE, or limit recover CODEC " +
			"FILE OUT")
	}
	c, err := codec.ByName(args[1])
	if err != nil {
		return 0, err
	}
	if args[0] == "encode" {
		runtime.GOMAXPROCS(1)
		return sampled(args[2], func(raw []byte, _ int64) (time.Duration, error) {
			began := time.Now()
			_, err := encoded(c, raw)
			return time.Since(began), err
		})
	}
	var out *os.File
	if len(args) == 4 {
		if out, err = os.Create(args[3]); err != nil {
			return 0, err
		}
		defer os.Remove(args[3])
		defer out.Close()
	}
	return sampled(args[2], func(raw []byte, at int64) (time.Duration, error) { return reading(c, raw, at, out) })
}

func hashing(sum io.Writer, path string) (float64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	began := time.Now()
	_, err = io.CopyBuffer(struct{ io.Writer }{sum}, struct{ io.Reader }{f}, make([]byte, 1<<20))
	return time.Since(began).Seconds(), err
}

func hashingPieces(path string) (float64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	began := time.Now()
	var next atomic.Int64
	var all errgroup.Group
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() error {
			for piece := make([]byte, streams.TreePiece); ; {
				n, err := f.ReadAt(piece, (next.Add(1)-1)*streams.TreePiece)
				if sha256.Sum256(piece[:n]); err == io.EOF {
					return nil
				} else if err != nil {
					return err
				}
			}
		})
	}
	err = all.Wait()
	return time.Since(began).Seconds(), err
}

// sampled gives some stretches of the file, and where they begin, to work, which tells how long it took. It scales the
// sum to the whole.
func sampled(path string, work func(raw []byte, at int64) (time.Duration, error)) (float64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	size := info.Size()
	buf := make([]byte, stretch)
	var done int64
	var spent time.Duration
	for i := range int64(stretches) {
		at := max(size*i/stretches, done)
		n, err := f.ReadAt(buf, at)
		if err != nil && err != io.EOF {
			return 0, err
		}
		if n == 0 {
			break // a small file has been read whole
		}
		d, err := work(buf[:n], at)
		if err != nil {
			return 0, err
		}
		spent += d
		done += int64(n)
	}
	return spent.Seconds() * float64(size) / float64(max(1, done)), nil
}

func encoded(c codec.Codec, raw []byte) (*bytes.Buffer, error) {
	stored := new(bytes.Buffer)
	w := c.NewWriter(stored, codec.Effort{Jobs: 1})
	_, err := w.Write(raw)
	return stored, errors.Join(err, w.Close())
}

// reading tells how long all cores need to get raw back from its stored form and to hash it; and to write it to out,
// or without out to hash the stored form. They do it at the same time, and no core waits for another. It counts
// processor time, so other work on the machine does not change it much.
func reading(c codec.Codec, raw []byte, at int64, out *os.File) (time.Duration, error) {
	share := (len(raw)-1)/runtime.GOMAXPROCS(0) + 1
	var parts []*bytes.Buffer
	for part := range slices.Chunk(raw, share) {
		stored, err := encoded(c, part)
		if err != nil {
			return 0, err
		}
		parts = append(parts, stored)
	}
	var all errgroup.Group
	began := processorTime()
	for i, stored := range parts {
		all.Go(func() error {
			if out == nil && c.Name() != (codec.None{}).Name() {
				sha256.Sum256(stored.Bytes())
			}
			r, err := c.NewReader(stored, 1)
			if err != nil {
				return err
			}
			defer r.Close()
			into := io.Discard
			if out != nil {
				into = io.NewOffsetWriter(out, at+int64(i*share))
			}
			_, err = io.CopyBuffer(struct{ io.Writer }{into}, struct{ io.Reader }{r}, make([]byte, 1<<20))
			return err
		})
	}
	streams.SumPieces(raw)
	err := all.Wait()
	return (processorTime() - began) / time.Duration(runtime.GOMAXPROCS(0)), err
}

func processorTime() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails for other arguments only
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
