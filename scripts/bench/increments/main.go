// Increments makes what a cron job makes in weeks: a Data.fs and a repository with one long chain, a transaction and a
// backup of about 5 KB every five minutes until now. See: make bench
//
//	increments DATA.FS                      commits one more transaction
//	increments DATA.FS pack                 packs it to its last transaction, without garbage collection
//	increments DATA.FS MIB                  makes only a Data.fs, of that size
//	increments DATA.FS REPOSITORY COUNT     makes both, with so many increments
//	increments DATA.FS REPOSITORY COUNT N   the same in chains of N, a minute apart, each of a new Data.fs
//
// It writes the repository itself: a backup takes tens of times as long, with an fsync for every file.
package main

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

const (
	objects = 2    // of a transaction
	size    = 2000 // bytes of an object
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "increments:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch len(args) {
	case 1:
		g, err := fixtures.Open(args[0], fixtures.Options{})
		if err != nil {
			return err
		}
		_, err = g.CommitRandom(rand.New(rand.NewPCG(rand.Uint64(), 1)), objects, size)
		return errors.Join(err, g.Close())
	case 2:
		if args[1] == "pack" {
			return pack(args[0])
		}
		mib, err := strconv.ParseInt(args[1], 10, 32)
		if err != nil {
			return err
		}
		return fill(args[0], mib<<20)
	case 3, 4:
		count, err := strconv.Atoi(args[2])
		perChain, err2 := strconv.Atoi(args[len(args)-1])
		if err != nil || err2 != nil {
			return errors.Join(err, err2)
		}
		every := 5 * time.Minute
		if len(args) == 4 {
			every = time.Minute
		}
		return write(args[0], args[1], count, perChain, every)
	}
	return errors.New("usage: increments DATA.FS [pack | MIB | REPOSITORY COUNT [N]]")
}

func pack(data string) error {
	g, err := fixtures.Open(data, fixtures.Options{NoSync: true})
	if err != nil {
		return err
	}
	return errors.Join(g.Pack(g.LastTID()), g.Close())
}

// fill makes a large file in seconds, for measurements in which its content does not matter.
func fill(data string, total int64) error {
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	if err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for err == nil && g.Size() < total {
		_, err = g.CommitRandom(rng, objects, 64*size)
	}
	return errors.Join(err, g.Close())
}

// writer has the repository that is being written.
type writer struct {
	dir  string
	data *os.File
	last history.Entry
	dat  bytes.Buffer
}

func write(data, dir string, count, perChain int, every time.Duration) error {
	now := time.Now().Add(-time.Duration(count) * every).UTC().Truncate(time.Second)
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	if data, err = filepath.Abs(data); err != nil {
		return err
	}
	r := &writer{dir: dir, last: history.Entry{Format: history.Format, Lineage: uuid.NewString(),
		Name: history.Name{Epoch: 1}, Kind: history.Begin, Host: host, Path: data, Node: uuid.NewString(),
		Created: now, Version: "bench"}}
	if err := os.MkdirAll(filepath.Join(dir, history.Dir), 0o755); err != nil {
		return err
	}
	if err := r.publish(); err != nil {
		return err
	}
	for ; count > 0 && err == nil; count -= perChain {
		err = r.chain(data, min(count, perChain), &now, every)
	}
	return err
}

// chain begins a new Data.fs, as if a pack had left next to nothing, and backs it up so many times.
func (r *writer) chain(data string, count int, now *time.Time, every time.Duration) error {
	if r.last.Data != nil {
		if err := errors.Join(os.Remove(data), os.RemoveAll(data+".index")); err != nil {
			return err
		}
	}
	g, err := fixtures.Create(data, fixtures.Options{Now: func() time.Time { return *now }, NoSync: true})
	if err != nil {
		return err
	}
	if r.data, err = os.Open(data); err != nil {
		return err
	}
	defer r.data.Close()
	r.dat.Reset()
	first := repository.StampAt(now.Add(every))
	rng := rand.New(rand.NewPCG(1, 1))
	for range count {
		*now = now.Add(every)
		tid, err := g.CommitRandom(rng, objects, size)
		if err != nil {
			return err
		}
		if err := r.add(*now, tid, g.Size()); err != nil {
			return err
		}
	}
	return errors.Join(g.Close(), os.WriteFile(filepath.Join(r.dir, string(first)+".dat"), r.dat.Bytes(), 0o644))
}

// add writes the increment that ends with a transaction, as a backup at that time does.
func (r *writer) add(now time.Time, tid filestorage.TID, end int64) error {
	previous, start, before := r.last.Ref(), int64(0), r.last.Data
	d := &history.Data{Codec: "gzip", FirstTID: tid, Transactions: 1}
	ext := ".fsz"
	e := &r.last
	e.Kind, e.Name, e.Previous, e.Created = history.Full, e.Name.Next(), &previous, now
	d.Chain = e.Name
	if r.dat.Len() == 0 {
		before = nil
	} else {
		e.Kind, ext, start, d.Chain = history.Delta, ".deltafsz", e.Data.Position, e.Data.Chain
	}
	e.Data = d
	d.File, d.Start, d.Position, d.LastTID = string(repository.StampAt(now))+ext, start, end, tid
	raw := make([]byte, end-start)
	if _, err := r.data.ReadAt(raw, start); err != nil {
		return err
	}
	var stored bytes.Buffer
	zip := codec.Gzip{}.NewWriter(&stored, codec.Effort{Jobs: 1})
	var tree streams.Tree
	_, err := zip.Write(raw)
	if err := errors.Join(err, zip.Close()); err != nil {
		return err
	}
	tree.Write(raw)
	sum := md5.Sum(raw)
	d.MD5, d.RawTreeSHA256 = hex.EncodeToString(sum[:]), tree.Sum()
	d.StoredSize, d.StoredSHA256 = int64(stored.Len()), sha256.Sum256(stored.Bytes())
	d.Sum(before)
	if d.EndHash, err = repository.HashEnd(r.data, end); err != nil {
		return err
	}
	fmt.Fprintf(&r.dat, "%s %d %d %s\n", d.File, start, end, d.MD5)
	if err := os.WriteFile(filepath.Join(r.dir, d.File), stored.Bytes(), 0o644); err != nil {
		return err
	}
	return r.publish()
}

func (r *writer) publish() error {
	b, err := r.last.Encode()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.dir, r.last.Name.Path()), b, 0o644)
}
