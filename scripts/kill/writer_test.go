package kill

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/scripts/interop/built"
)

// writerEnv makes this test binary the process that writes to the master: "DATA.FS HISTORY SEED".
const (
	writerEnv  = "ZODBREPL_KILL_WRITER"
	historyEnv = "ZODBREPL_KILL_HISTORY"
	seedEnv    = "ZODBREPL_KILL_SEED"
)

// command is the real zodbrepl, built once.
var command string

func TestMain(m *testing.M) {
	if data := os.Getenv(writerEnv); data != "" {
		seed, err := strconv.ParseUint(os.Getenv(seedEnv), 10, 64)
		if err == nil {
			err = write(data, os.Getenv(historyEnv), seed)
		}
		fmt.Fprintln(os.Stderr, "writer:", err)
		os.Exit(1)
	}
	built.Main(m, "../..", &command)
}

// write commits, aborts and packs until it is killed, as fixtures/cmd/grow does. Before every pack it links the file
// into the directory history: what was ever the master's Data.fs can be compared with afterwards. After every
// commit it prints the position.
func write(data, history string, seed uint64) error {
	g, err := fixtures.Open(data, fixtures.Options{NoSync: true}) // a kill loses nothing that was written
	if err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	var recent []filestorage.TID
	for range turns() {
		t := g.BeginRandom(rng, 1+rng.IntN(4), 400)
		if rng.IntN(3) == 0 {
			if err := addBlobs(t, rng, filepath.Join(filepath.Dir(data), "blobs")); err != nil {
				return err
			}
		}
		if err := t.Vote(); err != nil {
			return err
		}
		pause(rng, 4*time.Millisecond)
		if rng.IntN(6) == 0 {
			if err := t.Abort(); err != nil {
				return err
			}
			continue
		}
		tid, err := t.Finish()
		if err != nil {
			return err
		}
		fmt.Println(g.Size())
		recent = append(recent, tid)
		if rng.IntN(60) == 0 {
			if err := keep(data, history); err != nil {
				return err
			}
			if err := g.Pack(recent[rng.IntN(len(recent))]); err != nil {
				return err
			}
			recent = nil
		}
		pause(rng, 8*time.Millisecond)
	}
	return errors.New("the test has ended")
}

// burst is the number of transactions that the writer may make beside a command: about as many as it makes on an idle
// machine. Without a limit, a slow machine would get a larger database, and so become slower still.
func burst(name string) byte {
	if name == "live" {
		return 200
	}
	return 30
}

// turns has a value for each transaction that the writer may make. A byte on standard input refills it to that number,
// and the end of the input closes it.
func turns() <-chan struct{} {
	left := make(chan struct{}, math.MaxUint8)
	go func() {
		defer close(left)
		in := bufio.NewReader(os.Stdin)
		for n, err := burst(""), error(nil); err == nil; n, err = in.ReadByte() {
			for range int(n) - len(left) {
				left <- struct{}{}
			}
		}
	}()
	return left
}

// addBlobs adds revisions of some blobs to a transaction, as ZODB does: their files have their names before the vote.
func addBlobs(t *fixtures.Txn, rng *rand.Rand, dir string) error {
	for i := range 1 + rng.IntN(8) {
		oid := fixtures.ByHand + filestorage.OID(rng.IntN(100)*8+i)
		t.Store(oid, []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		path := filepath.Join(dir, filestorage.Bushy.Path(oid, t.TID()))
		size := rng.IntN(100)
		if rng.IntN(50) == 0 {
			size *= 500
		}
		content := bytes.Repeat([]byte(t.TID().String()), size)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o777), os.WriteFile(path, content, 0o444))
		if err != nil {
			return err
		}
	}
	return nil
}

// keep links a generation of the master's file into history, under the number of its inode: as long as it is linked
// there, no other file has the number.
func keep(data, history string) error {
	fi, err := os.Stat(data)
	if err != nil {
		return err
	}
	if err := os.Link(data, filepath.Join(history, fmt.Sprint(inode(fi)))); !errors.Is(err, os.ErrExist) {
		return err
	}
	return nil
}

func pause(rng *rand.Rand, upTo time.Duration) { time.Sleep(time.Duration(rng.Int64N(int64(upTo)))) }
