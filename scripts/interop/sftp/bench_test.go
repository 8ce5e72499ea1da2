//go:build interop

package sftp

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/sshtest"
)

// BenchmarkShip ships one large increment to the real sshd, as a whole command, and lets the system's sftp put the
// same bytes, in turns: on loopback, and over a line of which a round trip takes 50 ms. "ratio" is how many times as
// fast ship is; the goals are 0.8 and 1. Both make the file durable there; ship has read and verified it before.
//
//	make bench-sftp
func BenchmarkShip(b *testing.B) {
	for _, c := range []struct {
		name string
		size int
		rtt  time.Duration
	}{
		{"loopback", 256 << 20, 0},
		{"50ms", 256 << 20, 50 * time.Millisecond},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := startSSHD(b, sshdOptions{chroot: true})
			p := sshtest.NewProxy(b, s.Addr)
			p.Delay(c.rtt / 2)
			h := s.home(p.Addr)
			addr := s.Addr
			if c.rtt > 0 {
				addr = p.Addr // a proxy costs time of its own on loopback
			}
			repo := large(b, h, c.size)
			found, err := filepath.Glob(filepath.Join(repo, "*.fs"))
			require.NoError(b, err)
			require.Len(b, found, 1)
			_, port, _ := strings.Cut(addr, ":")
			put := func() time.Duration {
				cmd := exec.Command("sftp", "-q", "-b", "-", "-P", port, "-i", h.Path("id_ed25519"), "-F", "none",
					"-o", "UserKnownHostsFile="+h.Path("known_hosts"), sshdUser+"@127.0.0.1")
				cmd.Stdin = strings.NewReader("put -f " + found[0] + " /data/put\n")
				begun := time.Now()
				out, err := cmd.CombinedOutput()
				require.NoError(b, err, "%s", out)
				return time.Since(begun)
			}
			ship := func() time.Duration {
				begun := time.Now()
				good(b, h, "ship", "-r", repo, "--target", s.URLAt(addr))
				return time.Since(begun)
			}
			var puts, ships []time.Duration
			for b.Loop() {
				puts = append(puts, put())
				ships = append(ships, ship())
				require.True(b, sameFile(found[0], filepath.Join(s.Dir, filepath.Base(found[0]))))
				run(b, "sh", "-c", "rm -rf "+s.Dir+"/*")
			}
			mib := float64(c.size) / (1 << 20)
			b.ReportMetric(mib/median(ships).Seconds(), "ship-MiB/s")
			b.ReportMetric(mib/median(puts).Seconds(), "sftp-MiB/s")
			b.ReportMetric(median(puts).Seconds()/median(ships).Seconds(), "ratio")
		})
	}
}

// BenchmarkShipBlobs ships the first copy of 20,000 small blobs to the real sshd. Its contenders copy the same files:
// rsync all of them, also with --fsync, and sftp a tenth, as each takes it several round trips. The ratios are how
// many times as fast ship is for each blob; the goals are 1 against rsync, and 2 against sftp. Ship makes every file
// durable there, which only rsync --fsync does too. Ship and rsync log in to an account with a shell, and both are
// installed there; "no-shell" is ship to an account without.
//
//	make bench-sftp GOTESTFLAGS='-bench Blobs -benchtime 1x'
func BenchmarkShipBlobs(b *testing.B) {
	const count = 20_000
	for _, c := range []struct {
		name   string
		rtt    time.Duration
		memory string // of a server that keeps the files there: what remains is the line and the processors
	}{
		{"0s", 0, ""},
		{"10ms", 10 * time.Millisecond, ""},
		{"10ms-memory", 10 * time.Millisecond, "8g"},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := startSSHD(b, sshdOptions{small: c.memory, lines: []string{"PermitRootLogin yes",
				"SetEnv HOME=/nonexistent PATH=" + filepath.Dir(binary) + ":/usr/bin:/bin"}}) // without a .bashrc
			addr := s.Addr
			if c.rtt > 0 {
				p := sshtest.NewProxy(b, s.Addr)
				p.Delay(c.rtt / 2)
				addr = p.Addr
			}
			h := s.home(addr)
			repo, all, tenth := manyBlobs(b, h, count)
			_, port, _ := strings.Cut(addr, ":")
			login := []string{"-i", h.Path("id_ed25519"), "-F", "none", "-o",
				"UserKnownHostsFile=" + h.Path("known_hosts")}
			took := make(map[string][]time.Duration)
			// Every copy goes to a new directory, and none is removed before the end: some file systems make new files
			// slowly for minutes after a removal.
			timed := func(what string, copyTo func(dir string) *exec.Cmd) {
				dir := fmt.Sprint(what, len(took[what]))
				require.NoError(b, os.Mkdir(filepath.Join(s.Dir, dir), 0o755))
				s.give(filepath.Join(s.Dir, dir))
				run(b, "sync")
				cmd := copyTo(dir)
				begun := time.Now()
				out, err := cmd.CombinedOutput()
				took[what] = append(took[what], time.Since(begun))
				require.NoError(b, err, "%s", out)
			}
			rsync := func(flags ...string) func(string) *exec.Cmd {
				return func(dir string) *exec.Cmd {
					ssh := "ssh -p " + port + " " + strings.Join(login, " ")
					to := "root@127.0.0.1:" + filepath.Join(s.Dir, dir)
					return exec.Command("rsync", append(flags, "-a", "-e", ssh, all, to)...)
				}
			}
			for b.Loop() {
				timed("ship", func(dir string) *exec.Cmd {
					to := strings.Replace(s.URLAt(addr, dir), sshdUser, "root", 1)
					return command(h, "ship", "-r", repo, "--target", to)
				})
				timed("no-shell", func(dir string) *exec.Cmd {
					return command(h, "ship", "-r", repo, "--target", s.URLAt(addr, dir))
				})
				timed("rsync", rsync())
				timed("rsync-fsync", rsync("--fsync"))
				timed("sftp", func(dir string) *exec.Cmd {
					cmd := exec.Command("sftp", slices.Concat([]string{"-q", "-b", "-", "-P", port}, login,
						[]string{sshdUser + "@127.0.0.1"})...)
					cmd.Stdin = strings.NewReader("put -r " + tenth + " " + s.Path + "/" + dir + "/put\n")
					return cmd
				})
			}
			ship := median(took["ship"]).Seconds()
			b.ReportMetric(count/ship, "blobs/s")
			b.ReportMetric(median(took["rsync"]).Seconds()/ship, "rsync-ratio")
			b.ReportMetric(median(took["rsync-fsync"]).Seconds()/ship, "rsync-fsync-ratio")
			b.ReportMetric(median(took["no-shell"]).Seconds()/ship, "no-shell-ratio")
			b.ReportMetric(10*median(took["sftp"]).Seconds()/ship, "sftp-ratio")
		})
	}
}

// manyBlobs makes a repository with so many blobs of up to 16 KiB, and returns it, the blob directory, and a
// directory with a tenth of the files.
func manyBlobs(b testing.TB, h *sshtest.Home, count int) (repo, all, tenth string) {
	dir := b.TempDir()
	data := filepath.Join(dir, "Data.fs")
	repo, all, tenth = filepath.Join(dir, "repo"), filepath.Join(dir, "blobs"), filepath.Join(dir, "tenth")
	require.NoError(b, errors.Join(os.Mkdir(repo, 0o755), os.Mkdir(tenth, 0o755)))
	require.NoError(b, filestorage.MakeBlobDir(all, filestorage.Bushy))
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(b, err)
	rng := rand.NewChaCha8([32]byte{1})
	content := make([]byte, 16<<10)
	txn := g.Begin("", "", nil)
	for i := range count {
		oid := filestorage.OID(i + 1)
		txn.Store(oid, []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		rng.Read(content)
		path := filepath.Join(all, filestorage.Bushy.Path(oid, txn.TID()))
		require.NoError(b, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(b, os.WriteFile(path, content[:rng.Uint64()%uint64(len(content))], 0o444))
		if i%10 == 0 {
			require.NoError(b, os.Link(path, filepath.Join(tenth, oid.String())))
		}
	}
	require.NoError(b, txn.Vote())
	_, err = txn.Finish()
	require.NoError(b, errors.Join(err, g.Close()))
	good(b, h, "backup", "-f", data, "-r", repo, "--blobs", all)
	return repo, all, tenth
}

func median(d []time.Duration) time.Duration {
	slices.Sort(d)
	return d[len(d)/2]
}

// large makes a repository with one increment of that size, and returns it.
func large(b *testing.B, h *sshtest.Home, size int) string {
	dir := b.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo")
	require.NoError(b, os.Mkdir(repo, 0o755))
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(b, err)
	rng := rand.NewChaCha8([32]byte{1})
	blob := make([]byte, 4<<20)
	for i := range size / len(blob) {
		rng.Read(blob)
		_, err := g.Commit("", fmt.Sprint(i), fixtures.Record{OID: filestorage.OID(i), Data: blob})
		require.NoError(b, err)
	}
	require.NoError(b, g.Close())
	good(b, h, "backup", "-f", data, "-r", repo, "--codec", "none")
	return repo
}
