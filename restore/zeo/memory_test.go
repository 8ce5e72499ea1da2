package zeo

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/fixtures"
)

const latest = ^filestorage.TID(0) >> 1

// allocatedBy returns how many bytes the process allocates during a call.
func allocatedBy(do func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	do()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// keptBy returns how many more bytes are in use after a call.
func keptBy(do func()) int {
	inUse := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // pools keep their content for one round
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := inUse()
	do()
	return inUse() - before
}

// piped serves the storage of a site in a bubble. connect returns a registered client whose connection has no buffer:
// a write returns when the other side has read it, and synctest.Wait when the server can do no more.
func (s *site) piped(do func(t *testing.T, connect func() *peer)) {
	synctest.Test(s.t, func(t *testing.T) {
		server := &Server{Storages: s.server.Storages, Log: s.server.Log, limits: usual}
		var all []net.Conn
		defer func() {
			for _, conn := range all {
				conn.Close()
			}
			server.serving.Wait()
		}()
		do(t, func() *peer {
			here, there := net.Pipe()
			all = append(all, here)
			server.accept(t.Context(), t.Context(), there)
			p := &peer{here, bufio.NewReader(here), t}
			_, err := frame(p.in, nil, 16)
			require.NoError(t, err)
			p.raw(protocol)
			p.send(1, "register", "1", true)
			p.reply()
			return p
		})
	})
}

// digest returns the hash of the next frame, which it does not keep.
func (p *peer) digest() (sum [sha256.Size]byte) {
	head, err := p.in.Peek(4)
	require.NoError(p.t, err)
	h := sha256.New()
	_, err = io.CopyN(h, p.in, 4+int64(binary.BigEndian.Uint32(head)))
	require.NoError(p.t, err)
	return [sha256.Size]byte(h.Sum(nil))
}

func TestNoMethodHoldsALargeRecord(t *testing.T) {
	s := serve(t, limits{})
	large := make([]byte, 4<<20+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	const oid = filestorage.OID(3)
	commit := func(data []byte) filestorage.TID {
		tid, err := s.g.Commit("", "", fixtures.Record{OID: oid, Data: data})
		require.NoError(t, err)
		return tid
	}
	small, first, second := commit([]byte("small")), commit(large), commit(large[1:])
	undoing := s.g.Begin("", "", nil)
	undoing.BackTo(oid)
	require.NoError(t, undoing.Vote())
	undo, err := undoing.Finish()
	require.NoError(t, err)
	s.extend()
	p := s.connect()
	recordsOf := func(tid filestorage.TID) any {
		p.send(1, "iterator_start", tid, nil)
		transactions := p.reply()
		p.send(1, "iterator_next", transactions)
		p.reply()
		p.send(1, "iterator_record_start", transactions, tid)
		return p.reply()
	}
	for _, c := range []struct {
		method     string
		args, want any
	}{
		{"loadBefore", tuple{oid, latest}, tuple{large, undo, nil}},
		{"loadBefore", tuple{oid, second}, tuple{large, first, second}},
		{"loadBefore", tuple{oid, first}, tuple{[]byte("small"), small, first}},
		{"loadSerial", tuple{oid, second}, large[1:]},
		{"loadSerial", tuple{oid, undo}, large},
		{"loadSerial", tuple{oid, small}, []byte("small")},
		{"record_iternext", tuple{oid}, tuple{oid, undo, large, nil}},
		{"iterator_record_next", tuple{recordsOf(first)}, tuple{oid, first, large, nil}},
		{"iterator_record_next", tuple{recordsOf(undo)}, tuple{oid, undo, large, first}},
	} {
		want := sha256.Sum256(appendMessage(nil, c.args, 0, ".reply", c.want))
		allocated := allocatedBy(func() {
			_, err := p.Write(appendMessage(nil, c.args, false, c.method, c.args))
			require.NoError(t, err)
			require.Equal(t, want, p.digest(), c.method)
		})
		if allocated > 1<<20 {
			t.Errorf("%s%v allocates %d bytes", c.method, c.args, allocated)
		}
	}
}

func TestAnInvalidationWaitsForTheEndOfALargeRecord(t *testing.T) {
	s := serve(t, limits{})
	large := bytes.Repeat([]byte("large"), 100_000)
	_, err := s.g.Commit("", "", fixtures.Record{OID: 1, Data: large})
	require.NoError(t, err)
	s.extend()
	s.piped(func(t *testing.T, connect func() *peer) {
		p := connect()
		p.send(1, "loadBefore", filestorage.OID(1), latest)
		synctest.Wait()
		s.commit(2)
		s.extend()
		require.True(t, bytes.Equal(large, p.next()[3].(tuple)[0].([]byte)))
		require.Equal(t, "invalidateTransaction", p.next()[2])
	})
}

func TestARecordThatCannotBeReadIsNeverSentAsWhole(t *testing.T) {
	s := serve(t, limits{})
	_, err := s.g.Commit("", "", fixtures.Record{OID: 1, Data: make([]byte, 1<<20)})
	require.NoError(t, err)
	s.extend()
	s.piped(func(t *testing.T, connect func() *peer) {
		during, after := connect(), connect()
		during.send(1, "loadBefore", filestorage.OID(1), latest)
		synctest.Wait()
		require.NoError(t, os.Truncate(s.g.Path(), 1<<19))
		require.Nil(t, during.next())
		after.send(1, "loadBefore", filestorage.OID(1), latest)
		require.Equal(t, "ZODB.POSException.StorageError", after.reply().(tuple)[0])
	})
	require.Contains(t, s.log.String(), "a reply cannot be completed")
}

func TestLongListsAreSentAsTheyAreRead(t *testing.T) {
	s := serve(t, limits{})
	const n = 2*batch + 1
	for range n - 1 {
		_, err := s.g.Commit("", strings.Repeat("d", 1000), fixtures.Record{OID: 1, Data: []byte("x")})
		require.NoError(t, err)
	}
	s.extend()
	for method, args := range map[string]tuple{"history": {filestorage.OID(1), 1 << 40}, "undoLog": {0, 1 << 40}} {
		s.piped(func(t *testing.T, connect func() *peer) {
			p := connect()
			require.Less(t, keptBy(func() { p.send(1, method, args...); synctest.Wait() }), 1<<20, method)
			b, err := frame(p.in, nil, 1<<30)
			require.NoError(t, err)
			m, err := pickle.Decode(b)
			require.NoError(t, err)
			all := m.(tuple)[3]
			require.Len(t, all, n)
			require.True(t, bytes.Equal(appendMessage(nil, 1, 0, ".reply", all)[4:], b), "as Python pickles it")
		})
	}
}

func TestAClientLearnsOfAllObjectsThatHaveChanged(t *testing.T) {
	s := serve(t, limits{})
	known := s.g.LastTID()
	s.commitMany(30_000)
	s.commitMany(30_000)
	s.piped(func(t *testing.T, connect func() *peer) {
		p := connect()
		require.Less(t, keptBy(func() { p.send(1, "getInvalidations", known); synctest.Wait() }), 1<<20)
		oids := map[string]bool{}
		for _, oid := range p.reply().(tuple)[1].(list) {
			oids[string(oid.([]byte))] = true
		}
		require.Len(t, oids, 30_000)
	})
}

// commitMany shows a transaction that changes n objects.
func (s *site) commitMany(n int) {
	many := make([]fixtures.Record, n)
	for i := range many {
		many[i] = fixtures.Record{OID: filestorage.OID(10 + i), Data: []byte("x")}
	}
	_, err := s.g.Commit("", "", many...)
	require.NoError(s.t, err)
	s.extend()
}

func TestUnfinishedRequestsShareOneLimitAndTimeOut(t *testing.T) {
	s := serve(t, limits{})
	s.piped(func(t *testing.T, connect func() *peer) {
		request := appendMessage(nil, 1, 0, "ping", tuple{make([]byte, maxRequest-100)})
		idle, unfinished := connect(), []*peer{connect(), connect()}
		_, _ = unfinished[0].Write(request[:2])
		_, _ = unfinished[1].Write(appendMessage(nil, 1, 0, "ping", tuple{})[:10])
		kept := keptBy(func() {
			for range 50 {
				p := connect()
				_, _ = p.Write(request[:len(request)-1])
				unfinished = append(unfinished, p)
			}
		})
		require.Less(t, kept, 18<<20)
		idle.send(1, "ping")
		require.Nil(t, idle.reply())

		time.Sleep(10 * usual.step)
		for _, p := range unfinished {
			require.True(t, p.ended())
		}
		require.Contains(t, s.log.String(), "has not completed a request")
		for range 20 { // the memory is free again, also that of a request that was answered
			_, err := idle.Write(request)
			require.NoError(t, err)
			require.Nil(t, idle.reply())
		}
	})
}

func TestClientsThatDoNotReadHoldLittle(t *testing.T) {
	s := serve(t, limits{})
	_, err := s.g.Commit("", "", fixtures.Record{OID: 1, Data: make([]byte, 70_000)})
	require.NoError(t, err)
	s.commitMany(10_000)
	s.piped(func(t *testing.T, connect func() *peer) {
		const clients = 50
		loads := bytes.Repeat(appendMessage(nil, 1, 0, "loadBefore", tuple{filestorage.OID(1), latest}), 50)
		kept := keptBy(func() {
			for range clients {
				_, err := connect().Write(loads)
				require.NoError(t, err)
			}
			synctest.Wait()
		})
		require.Less(t, kept, clients*150<<10, "replies")
		kept = keptBy(func() {
			for n := range 1000 {
				s.commit(n)
			}
			s.commitMany(10_000)
		})
		require.Less(t, kept, 1<<20, "all clients share the invalidations")
	})
}

// A pickle can name one string many times, and a reply repeats the id of its request.
func TestARequestCannotMakeTheServerMultiplyIt(t *testing.T) {
	s := serve(t, limits{})
	many := "(" + string(appendValue(nil, strings.Repeat("x", 10_000))) + "q\x00" + strings.Repeat("h\x00", 2000) + "t"
	call := func(id, method, args string) string {
		return "(" + id + "\x89" + string(appendValue(nil, method)) + "(" + args + "tt."
	}
	for name, request := range map[string]string{
		"an id":       call(many, "register", ""),
		"a name":      call("K\x01", "register", many+"\x88"),
		"many values": call("K\x01", "register", strings.Repeat("]", maxRequest-100)),
	} {
		p := s.dial()
		p.raw(protocol)
		require.Less(t, allocatedBy(func() { p.raw(request); p.next() }), 5<<20, name)
	}
	p := s.connect()
	require.Less(t, allocatedBy(func() { p.raw(call("K\x01", "set_client_label", many)); p.next() }), 5<<20, "a label")
}
