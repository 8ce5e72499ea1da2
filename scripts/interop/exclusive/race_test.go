package exclusive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/scripts/interop/userspace"
	"zodbrepl/transport"
)

const (
	racers      = 8
	raceRole    = "EXCLUSIVE_RACER"
	shortRounds = 200
)

// outcome is what a racer says of one round.
type outcome byte

const (
	lost outcome = iota + 1
	won
)

// racer is one of the processes. They meet at a counter in a shared file before each round.
type racer struct {
	Where  string // the repository
	Server string // how a process that serves SFTP is started; "": the repository is a directory
	Shared string // the counter, then the outcomes of each racer
	ID, Of int    // of so many
	First  int    // the number of the entry of the first round
	Rounds int
}

const counterSize = 8

func (r racer) outcomes(shared []byte) []byte {
	from := counterSize + r.ID*r.Rounds
	return shared[from : from+r.Rounds]
}

// open opens a place. A server is reached without SSH: what starts it ignores the words that are meant for ssh.
func open(where, server string) (backend.Place, error) {
	return transport.Open(where, transport.Options{SSH: transport.SSHOptions{Command: server}})
}

func entryName(round int) string   { return fmt.Sprintf("log/00001-%010d", round) }
func entryOf(round, id int) []byte { return fmt.Appendf(nil, "entry %d of racer %d\n", round, id) }
func mapShared(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, int(fi.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}

func (r racer) run() error {
	place, err := open(r.Where, r.Server)
	if err != nil {
		return err
	}
	defer place.Close()
	shared, err := mapShared(r.Shared)
	if err != nil {
		return err
	}
	counter := (*atomic.Int64)(unsafe.Pointer(&shared[0]))
	outcomes := r.outcomes(shared)
	for round := range r.Rounds {
		counter.Add(1)
		deadline := time.Now().Add(time.Minute)
		for ; counter.Load() < int64(r.Of*(round+1)); time.Sleep(time.Microsecond) {
			if time.Now().After(deadline) {
				return errors.New("another racer has died")
			}
		}
		switch err := place.Create(context.Background(), entryName(r.First+round), entryOf(round, r.ID)); {
		case err == nil:
			outcomes[round] = byte(won)
		case errors.Is(err, backend.ErrExists):
			outcomes[round] = byte(lost)
		default:
			return fmt.Errorf("round %d: %w", round, err)
		}
	}
	return nil
}

func TestMain(m *testing.M) {
	if role := os.Getenv(raceRole); role != "" {
		var r racer
		err := json.Unmarshal([]byte(role), &r)
		if err == nil {
			err = r.run()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	userspace.Main()
	os.Exit(m.Run())
}

// race lets processes race for the names of the rounds in a repository. In each round exactly one wins, it knows, and
// the file is its own. dir is where the repository can be looked at. The rounds are repeated until each racer has won,
// which shows that there was a race.
func race(t *testing.T, where, server, dir string, rounds int) {
	t.Helper()
	wins := make([]int, racers)
	for heats := 0; slices.Contains(wins, 0); heats++ {
		require.Less(t, heats, 100, "a racer never wins, so there is no race: %v", wins)
		heat(t, racer{Where: where, Server: server, Of: racers, First: heats * rounds, Rounds: rounds}, dir, wins)
	}
	t.Logf("wins %v", wins)
}

// heat runs the rounds of a racer once with all racers, and adds to their wins.
func heat(t *testing.T, r racer, dir string, wins []int) {
	t.Helper()
	rounds := r.Rounds
	shared := filepath.Join(t.TempDir(), "shared")
	require.NoError(t, os.WriteFile(shared, make([]byte, counterSize+racers*rounds), 0o600))
	var running []*exec.Cmd
	for id := range racers {
		r.Shared, r.ID = shared, id
		role, err := json.Marshal(r)
		require.NoError(t, err)
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), raceRole+"="+string(role), "GOMAXPROCS=1")
		cmd.Stderr = os.Stderr
		require.NoError(t, cmd.Start())
		running = append(running, cmd)
	}
	failed := false
	for _, cmd := range running {
		failed = cmd.Wait() != nil || failed
	}
	require.False(t, failed, "a racer failed")
	all, err := os.ReadFile(shared)
	require.NoError(t, err)
	for round := range rounds {
		winner := -1
		for id := range racers {
			switch outcome(racer{ID: id, Rounds: rounds}.outcomes(all)[round]) {
			case won:
				require.Equal(t, -1, winner, "round %d: %d and %d believe that they won", round, winner, id)
				winner = id
			case lost:
			default:
				require.Fail(t, "no outcome", "round %d of racer %d", round, id)
			}
		}
		require.GreaterOrEqual(t, winner, 0, "round %d: nobody won", round)
		wins[winner]++
		got, err := os.ReadFile(filepath.Join(dir, entryName(r.First+round)))
		require.NoError(t, err)
		require.Equal(t, string(entryOf(round, winner)), string(got), "round %d", round)
	}
	entries, err := os.ReadDir(filepath.Join(dir, "log"))
	require.NoError(t, err)
	require.Len(t, entries, r.First+rounds, "temporary files were left")
}

func TestOfEightProcessesThatRaceExactlyOneWinsAndKnows(t *testing.T) {
	dir := t.TempDir()
	race(t, dir, "", dir, shortRounds)
}
