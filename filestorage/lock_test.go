//go:build unix

package filestorage

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

const lockHolderEnv = "FILESTORAGE_TEST_HOLD_LOCK"

// TestMain makes the test binary the second process that holds a lock.
func TestMain(m *testing.M) {
	if path := os.Getenv(lockHolderEnv); path != "" {
		if _, err := AcquireLock(path); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println("locked")
		io.Copy(io.Discard, os.Stdin) // until the parent closes it, or kills us
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// holder starts a process that holds the lock of path, and returns when it does.
func holder(t *testing.T, path string) (*exec.Cmd, io.Closer) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), lockHolderEnv+"="+path)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { in.Close(); cmd.Process.Kill(); cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "locked\n", line)
	return cmd, in
}

func dataPath(t *testing.T) string { return filepath.Join(t.TempDir(), "Data.fs") }

func TestALockFileIsThatOfZCLockfile(t *testing.T) {
	path := dataPath(t)
	content := fmt.Sprintf(" %d\n", os.Getpid())
	for _, before := range []string{"", " 99999999999\n", " 1\n", "a longer text of another process\nand more\n"} {
		if before != "" {
			require.NoError(t, os.WriteFile(path+".lock", []byte(before), 0o600))
		}
		l, err := AcquireLock(path)
		require.NoError(t, err, "what a process left that is gone is no lock")
		b, err := os.ReadFile(path + ".lock")
		require.NoError(t, err)
		require.Equal(t, content, string(b))
		require.NoError(t, l.Release())
		require.NoError(t, l.Release(), "twice does nothing")
		b, err = os.ReadFile(path + ".lock")
		require.NoError(t, err, "the file stays")
		require.Equal(t, content, string(b))
	}
	_, err := AcquireLock(filepath.Join(t.TempDir(), "no", "Data.fs"))
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestALockIsHeldOnce(t *testing.T) {
	path := dataPath(t)
	l, err := AcquireLock(path)
	require.NoError(t, err)
	_, err = AcquireLock(path)
	var locked *LockedError
	require.ErrorAs(t, err, &locked, "not even by the same process")
	require.Equal(t, os.Getpid(), locked.PID)
	require.NoError(t, l.Release())
	l, err = AcquireLock(path)
	require.NoError(t, err)
	require.NoError(t, l.Release())
}

func TestALockThatIsHeldForACommandLeavesNoNewFile(t *testing.T) {
	path := dataPath(t)
	for _, there := range []bool{false, true} {
		if there {
			require.NoError(t, os.WriteFile(path+".lock", []byte(" 1\n"), 0o600))
		}
		release, err := HoldLock(path)
		require.NoError(t, err)
		_, err = HoldLock(path)
		require.ErrorIs(t, err, fault.Busy)
		require.FileExists(t, path+".lock", "a failed attempt removes nothing")
		require.NoError(t, release())
		_, err = os.Stat(path + ".lock")
		require.Equal(t, there, err == nil)
	}
}

// Many processes take the lock and remove its file: nobody holds one that another holds too.
func TestALockWhoseFileIsRemovedIsStillHeldOnce(t *testing.T) {
	path := dataPath(t)
	var held, taken atomic.Int32
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range testkit.Size(50, 500) {
				release, err := HoldLock(path)
				if err != nil {
					continue
				}
				taken.Add(1)
				if held.Add(1) != 1 {
					t.Error("two hold the lock")
				}
				time.Sleep(time.Microsecond)
				held.Add(-1)
				if err := release(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	require.Positive(t, taken.Load())
}

func TestAnotherProcessHoldsTheLockUntilItIsKilled(t *testing.T) {
	path := dataPath(t)
	cmd, _ := holder(t, path)
	_, err := AcquireLock(path)
	var locked *LockedError
	require.ErrorAs(t, err, &locked)
	require.Equal(t, cmd.Process.Pid, locked.PID)
	require.Equal(t, path+".lock", locked.Path)
	require.ErrorContains(t, err, path+".lock")
	require.ErrorContains(t, err, strconv.Itoa(cmd.Process.Pid))
	require.ErrorIs(t, err, fault.Busy)
	require.Equal(t, 75, fault.ExitCode(err))
	require.NotEmpty(t, fault.Next(err))
	b, err := os.ReadFile(path + ".lock")
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf(" %d\n", cmd.Process.Pid), string(b), "a failed attempt changes no content")

	pid, held, err := LockHolder(path)
	require.NoError(t, err)
	require.True(t, held)
	require.Equal(t, cmd.Process.Pid, pid)

	require.NoError(t, cmd.Process.Signal(unix.SIGKILL))
	require.Error(t, cmd.Wait())
	_, held, err = LockHolder(path)
	require.NoError(t, err)
	require.False(t, held)
	l, err := AcquireLock(path)
	require.NoError(t, err)
	require.NoError(t, l.Release())
}

func TestALockEndsWithItsProcess(t *testing.T) {
	path := dataPath(t)
	cmd, in := holder(t, path)
	require.NoError(t, in.Close())
	require.NoError(t, cmd.Wait())
	l, err := AcquireLock(path)
	require.NoError(t, err)
	require.NoError(t, l.Release())
}

func TestChildrenDoNotInheritALock(t *testing.T) {
	path := dataPath(t)
	l, err := AcquireLock(path)
	require.NoError(t, err)
	child := exec.Command("sleep", "60")
	require.NoError(t, child.Start())
	defer func() { child.Process.Kill(); child.Wait() }()
	flags, err := unix.FcntlInt(l.f.Fd(), unix.F_GETFD, 0)
	require.NoError(t, err)
	require.NotZero(t, flags&unix.FD_CLOEXEC)
	require.NoError(t, l.f.Close()) // as when this process dies: no unlocking
	require.Eventually(t, func() bool {
		_, held, err := LockHolder(path)
		return err == nil && !held
	}, time.Minute, 10*time.Millisecond)
}

// Monitoring asks often, and must not keep a standby or a promotion from its Data.fs.
func TestWhoAsksForTheHolderKeepsNobodyAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "Data.fs")
		l, err := AcquireLock(path)
		require.NoError(t, err)
		require.NoError(t, l.Release())
		f, err := os.Open(path + lockExt)
		require.NoError(t, err)
		defer f.Close()
		require.NoError(t, durable.Flock(f, unix.LOCK_SH)) // as LockHolder does
		free := make(chan error)
		time.AfterFunc(time.Millisecond, func() { free <- durable.Flock(f, unix.LOCK_UN) })
		l, err = AcquireLock(path)
		require.NoError(t, <-free)
		require.NoError(t, err)
		require.NoError(t, l.Release())
	})
}

// A server that is restarted takes the lock while somebody looks whether another process has the file open.
func TestWhoLooksForAWriterDoesNotHoldTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := dataPath(t)
		l, err := AcquireLock(path)
		require.NoError(t, err)
		require.NoError(t, l.Release())
		writer, err := os.Create(path)
		require.NoError(t, err)
		defer writer.Close()
		f, err := os.Open(path + lockExt)
		require.NoError(t, err)
		defer f.Close()
		ended := make(chan bool)
		go func() {
			defer close(ended)
			_, held, err := LockHolder(path)
			if !held || err != nil {
				t.Errorf("held: %t, %v", held, err)
			}
		}()
		defer func() { <-ended }()
		synctest.Wait() // LockHolder sleeps between two checks for a writer
		select {
		case <-ended:
			require.Fail(t, "LockHolder did not wait for the writer")
		default:
		}
		require.NoError(t, durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB), "it holds the lock meanwhile")
		require.NoError(t, durable.Flock(f, unix.LOCK_UN))
	})
}

func TestLockHolderChangesNothing(t *testing.T) {
	path := dataPath(t)
	_, held, err := LockHolder(path)
	require.NoError(t, err)
	require.False(t, held)
	_, err = os.Stat(path + ".lock")
	require.ErrorIs(t, err, os.ErrNotExist)

	require.NoError(t, os.WriteFile(path+".lock", []byte(" 42\n"), 0o400))
	pid, held, err := LockHolder(path)
	require.NoError(t, err)
	require.False(t, held)
	require.Zero(t, pid, "a process that ended holds no lock")
	b, err := os.ReadFile(path + ".lock")
	require.NoError(t, err)
	require.Equal(t, " 42\n", string(b))
	require.NoError(t, os.Chmod(path+".lock", 0o600))
	l, err := AcquireLock(path)
	require.NoError(t, err, "the probe left nothing taken")
	pid, held, err = LockHolder(path)
	require.NoError(t, err)
	require.True(t, held)
	require.Equal(t, os.Getpid(), pid)
	require.NoError(t, l.Release())
}

func TestThePIDOfALockIsReadWithCare(t *testing.T) {
	for content, want := range map[string]int{" 17\n": 17, "17": 17, "": 0, "\n": 0, " 17;host\n": 17, "nobody": 0,
		" 99999999999999999999999\n": 0, strings.Repeat(" ", 100) + "5": 0} {
		path := dataPath(t)
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		f, err := os.Open(path)
		require.NoError(t, err)
		require.Equal(t, want, readPID(f), "%q", content)
		f.Close()
	}
	require.Equal(t, "Data.fs.lock is locked by another process", (&LockedError{Path: "Data.fs.lock"}).Error())
}

func TestAServerThatKnowsTheFileByAnotherNameIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := dataPath(t)
		link := path + ".link"
		require.NoError(t, os.WriteFile(path, []byte("FS30"), 0o600))
		require.NoError(t, os.Symlink(path, link))
		reader, err := os.Open(path)
		require.NoError(t, err)
		defer reader.Close()
		l, err := AcquireLock(link)
		require.NoError(t, err, "a reader does not matter")
		require.NoError(t, l.Release())

		l, err = AcquireLock(path) // as the server does
		require.NoError(t, err)
		server, err := os.OpenFile(path, os.O_RDWR, 0)
		require.NoError(t, err)
		_, err = AcquireLock(link)
		require.ErrorIs(t, err, fault.Busy)
		require.ErrorContains(t, err, link+" is open for writing in another process")
		_, held, err := LockHolder(link)
		require.NoError(t, err)
		require.True(t, held)
		require.NoError(t, server.Close())
		require.NoError(t, l.Release())
		l, err = AcquireLock(link)
		require.NoError(t, err)
		require.NoError(t, l.Release())
	})
}
