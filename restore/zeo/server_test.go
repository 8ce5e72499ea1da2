package zeo

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
)

const (
	// waitLimit turns a hang into a failure.
	waitLimit = 2 * time.Minute
	// never is a timeout that no test reaches, so that it ends neither a slow client nor one that must be refused.
	never = time.Hour
)

// site is a Data.fs that grows, and a server of it.
type site struct {
	t       *testing.T
	g       *fixtures.Grower
	storage *Storage
	server  *Server
	address string
	log     lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func serve(t *testing.T, l limits) *site {
	s := &site{t: t}
	l = cmp.Or(l, limits{clients: usual.clients, waiting: usual.waiting, step: never})
	var err error
	s.g, err = fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { s.g.Close() })
	s.commit(1)
	s.storage, err = Open(t.Context(), s.g.Path(), "")
	require.NoError(t, err)
	s.server = &Server{Storages: map[string]*Storage{"1": s.storage}, Log: slog.New(slog.NewTextHandler(&s.log, nil)),
		limits: l}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.address = listener.Addr().String()
	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.server.Serve(ctx, listener) })
	t.Cleanup(func() { stop(); serving.Wait() })
	return s
}

// commit gives both objects, 1 and 2, the same data.
func (s *site) commit(n int) {
	data := []byte(fmt.Sprintf("%08d", n))
	_, err := s.g.Commit("", "", fixtures.Record{OID: 1, Data: data}, fixtures.Record{OID: 2, Data: data})
	require.NoError(s.t, err)
}

func (s *site) extend() { require.NoError(s.t, s.storage.Extend(s.t.Context(), s.g.Size())) }

// peer is a client.
type peer struct {
	net.Conn
	in *bufio.Reader
	t  *testing.T
}

// open connects, and does not wait for the greeting.
func (s *site) open() *peer {
	conn, err := net.Dial("tcp", s.address)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	return &peer{conn, bufio.NewReader(conn), s.t}
}

func (s *site) dial() *peer {
	p := s.open()
	hello, err := frame(p.in, nil, 16)
	require.NoError(s.t, err)
	require.Equal(s.t, protocol, string(hello))
	return p
}

func (s *site) connect() *peer {
	p := s.dial()
	p.raw(protocol)
	p.send(1, "register", "1", true)
	require.IsType(s.t, []byte{}, p.reply())
	return p
}

func (p *peer) raw(message string) {
	_, err := p.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	require.NoError(p.t, err)
}

func (p *peer) send(id any, name string, args ...any) {
	_, err := p.Write(appendMessage(nil, id, 0, name, tuple(args)))
	require.NoError(p.t, err)
}

// next returns the next message, nil when the connection has ended.
func (p *peer) next() tuple {
	b, err := frame(p.in, nil, 1<<30)
	if err != nil {
		return nil
	}
	m, err := pickle.Decode(b)
	require.NoError(p.t, err)
	return m.(tuple)
}

// reply returns the value of the next reply, and skips invalidations.
func (p *peer) reply() any {
	for {
		m := p.next()
		if m == nil || m[2] == ".reply" {
			require.NotNil(p.t, m, "the connection has ended")
			return m[3]
		}
	}
}

func (p *peer) ended() bool {
	_ = p.SetReadDeadline(time.Now().Add(waitLimit))
	for {
		if _, err := frame(p.in, nil, 1<<30); err != nil {
			var late net.Error
			return !(errors.As(err, &late) && late.Timeout())
		}
	}
}

// Readers ask all the time while transactions are shown. None sees one object of a transaction without the other, and
// no answer with a current revision comes behind the invalidation that makes it old.
func TestEachReaderSeesWholeTransactionsInTheirOrder(t *testing.T) {
	s := serve(t, limits{})
	var reading sync.WaitGroup
	var ended atomic.Bool
	var answers atomic.Int64
	for range 4 {
		p := s.connect()
		reading.Go(func() {
			told := filestorage.TID(0) // the last transaction that the client was told of
			for !ended.Load() {
				at := told + 1
				if told == 0 {
					at = ^filestorage.TID(0) >> 1
				}
				var seen [2][]byte
				for oid := range seen {
					p.send(7, "loadBefore", filestorage.OID(oid+1), at)
					for {
						m := p.next()
						if m[2] == "invalidateTransaction" {
							tid, _ := idOf(m[3].(tuple)[0])
							if filestorage.TID(tid) <= told {
								t.Error("out of order")
							}
							told = filestorage.TID(tid)
							continue
						}
						r := m[3].(tuple)
						from, _ := idOf(r[1])
						if r[2] == nil && filestorage.TID(from) < told {
							t.Errorf("revision %x is current after %s", from, told)
						}
						seen[oid] = r[0].([]byte)
						break
					}
				}
				if at <= told+1 && !bytes.Equal(seen[0], seen[1]) {
					t.Errorf("%q and %q", seen[0], seen[1])
				}
				answers.Add(2)
			}
		})
	}
	for n := 0; answers.Load() < testkit.Size[int64](1000, 5000); n++ {
		s.commit(n + 2)
		if n%3 == 0 {
			s.extend()
		}
	}
	ended.Store(true)
	s.extend()
	reading.Wait()
}

func TestAPackKeepsTheCachesOfClients(t *testing.T) {
	s := serve(t, limits{})
	p := s.connect()
	s.commit(2)
	s.extend()
	first := s.g.LastTID()
	_, err := s.g.Commit("", "", fixtures.Record{OID: 3, Data: []byte("new")})
	require.NoError(t, err)
	require.NoError(t, s.g.Pack(first))
	packed, err := Open(t.Context(), s.g.Path(), "")
	require.NoError(t, err)
	require.NoError(t, s.storage.Show(t.Context(), s.g.Path(), "", packed.index, packed.end))

	p.send(1, "ping")
	var changed []tuple
	for m := p.next(); m[2] != ".reply"; m = p.next() {
		changed = append(changed, m[3].(tuple))
	}
	require.Equal(t, appendValue(nil, s.g.LastTID())[2:], changed[len(changed)-1][0])
	oid := appendValue(nil, filestorage.OID(3))[2:]
	for _, c := range changed[1:] {
		require.Equal(t, list{oid}, c[1], "only what the new transaction has changed")
	}
	p.send(1, "loadBefore", filestorage.OID(1), first+1)
	require.Equal(t, "00000002", string(p.reply().(tuple)[0].([]byte)))
	s.commit(3)
	s.extend()
	p.send(1, "loadBefore", filestorage.OID(1), ^filestorage.TID(0)>>1)
	require.Equal(t, "00000003", string(p.reply().(tuple)[0].([]byte)))
}

func TestClientsThatKnowALostTransactionAreDisconnected(t *testing.T) {
	s := serve(t, limits{})
	index, end := s.storage.index, s.storage.end
	before := *index
	s.commit(2)
	s.extend()
	p := s.connect()
	require.NoError(t, s.storage.Show(t.Context(), s.g.Path(), "", &before, end))
	require.True(t, p.ended())
	require.Eventually(t, func() bool { return bytes.Contains([]byte(s.log.String()), []byte("lost transactions")) },
		waitLimit, time.Millisecond)
}

func TestWhoeverWritesIsRefused(t *testing.T) {
	s := serve(t, limits{})
	p := s.dial()
	p.raw(protocol)
	readOnly := tuple{"ZODB.POSException.ReadOnlyError", tuple{}}
	p.send(1, "register", "1", false)
	require.Equal(t, readOnly, p.reply())
	p.send(1, "register", "1", true)
	p.reply()
	for _, name := range []string{"tpc_begin", "new_oids", "pack", "undoa", "storea"} {
		p.send(1, name, int64(1))
		require.Equal(t, readOnly, p.reply(), name)
	}
}

func TestMessagesThatAreNoneEndTheConnection(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	random := make([]byte, 200)
	for i := range random {
		random[i] = byte(rng.IntN(256))
	}
	s := serve(t, limits{})
	for name, message := range map[string]string{
		"random":             string(random),
		"empty":              "",
		"a global":           "\x80\x03(K\x01K\x00X\x04\x00\x00\x00pingcos\nsystem\n)Rt.",
		"an object as id":    "(cZopeUndo.Prefix\nPrefix\n)\x81K\x00\x8c\x04ping)t.",
		"an object in an id": "(cZopeUndo.Prefix\nPrefix\n)\x81\x85K\x00\x8c\x04ping)t.",
		"a class as id":      "(cZopeUndo.Prefix\nPrefix\nK\x00\x8c\x04ping)t.",
		"no tuple":           "\x80\x03K\x01.",
		"an unknown method":  string(appendMessage(nil, 1, 0, "answer_to_the_ultimate_question", tuple{})[4:]),
		"register again":     string(appendMessage(nil, 1, 0, "register", tuple{"1", true})[4:]),
	} {
		p := s.connect()
		p.raw(message)
		require.True(t, p.ended(), name)
	}
	p := s.connect()
	_, err := p.Write([]byte{0xff, 0xff, 0xff, 0xff})
	require.NoError(t, err)
	require.True(t, p.ended(), "a length of 4 GiB")
	p = s.dial()
	p.raw("M5")
	require.True(t, p.ended(), "msgpack")
	p = s.dial()
	p.raw(protocol)
	p.send(1, "lastTransaction")
	require.True(t, p.ended(), "before register")
	s.connect() // and it serves others
}

func TestAClientCannotTakeTheServerFromOthers(t *testing.T) {
	silent := serve(t, limits{clients: 1, waiting: 1 << 20, step: 20 * time.Millisecond}).open()
	require.True(t, silent.ended(), "it never registers")

	s := serve(t, limits{clients: 3, waiting: 1 << 20, step: never})
	slow, other := s.connect(), s.connect()
	_, err := s.g.Commit("", "", fixtures.Record{OID: 9, Data: make([]byte, 900_000)})
	require.NoError(t, err)
	s.extend()
	request := appendMessage(nil, 1, 0, "loadBefore", tuple{filestorage.OID(9), ^filestorage.TID(0) >> 1})
	_, err = slow.Write(bytes.Repeat(request, 40))
	require.NoError(t, err)
	// Once the answers have filled the socket, the invalidations wait until they exceed the limit.
	many := make([]fixtures.Record, 10_000)
	for i := range many {
		many[i] = fixtures.Record{OID: filestorage.OID(10 + i), Data: []byte("x")}
	}
	for s.log.String() == "" {
		_, err := s.g.Commit("", "", many...)
		require.NoError(t, err)
		s.extend()
		other.send(1, "ping")
		other.reply()
	}
	require.Contains(t, s.log.String(), "does not read its messages")

	s.connect()
	s.connect()
	s.open()
	require.Eventually(t, func() bool { return bytes.Contains([]byte(s.log.String()), []byte("too many")) },
		waitLimit, time.Millisecond)
}

func TestClientsAreListedByLabelAndAddress(t *testing.T) {
	s := serve(t, limits{})
	s.dial() // it has not registered
	p := s.connect()
	p.send(1, "set_client_label", strings.Repeat("é", maxLabel))
	require.Nil(t, p.reply())
	require.Equal(t, []node.Client{{Label: strings.Repeat("é", maxLabel/2), Address: p.LocalAddr().String()}},
		s.server.Clients())
	p.Close()
	require.Eventually(t, func() bool { return len(s.server.Clients()) == 0 }, waitLimit, time.Millisecond)
}

func TestAThousandClients(t *testing.T) {
	s := serve(t, limits{})
	all := make([]*peer, 1000)
	for i := range all {
		all[i] = s.connect()
	}
	s.commit(2)
	s.extend()
	for _, p := range all {
		m := p.next()
		require.Equal(t, "invalidateTransaction", m[2])
	}
}

func TestExtendIndexesAsFileStorageDoes(t *testing.T) {
	for _, name := range []string{"plain", "undos", "undone", "packed", "blobs", "empty-txn"} {
		path := filepath.Join("../../fixtures/data", name+".fs")
		want, err := Open(t.Context(), path, "")
		require.NoError(t, err)
		s := &Storage{}
		require.NoError(t, s.Show(t.Context(), path, "", &filestorage.Index{}, filestorage.MagicSize))
		require.NoError(t, s.Extend(t.Context(), want.end))
		require.Equal(t, maps.Collect(want.index.All()), maps.Collect(s.index.All()), name)
		require.Equal(t, want.last, s.last, name)
	}
}

func TestNoClientKeepsWhatARollbackHasUndone(t *testing.T) {
	s := serve(t, limits{})
	s.commit(1)
	kept := s.g.LastTID()
	good, err := os.ReadFile(s.g.Path())
	require.NoError(t, err)
	s.commit(1)
	s.extend()
	undone, connected := s.g.LastTID(), s.connect()

	// The new file ends after the undone transaction.
	path := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(path, good, 0o644))
	o := clientcache.Options{From: int64(len(good)), Lost: undone, Count: 1}
	require.NoError(t, clientcache.Expire(t.Context(), path, o))
	next, err := Open(t.Context(), path, "")
	require.NoError(t, err)
	require.Greater(t, next.last, undone)
	s.storage.Undo()
	require.NoError(t, s.storage.Show(t.Context(), path, "", next.index, next.end))

	require.True(t, connected.ended())
	require.Nil(t, s.storage.old.Load(), "nobody reads the old file")
	again := s.connect()
	again.send(1, "getInvalidations", undone)
	require.Nil(t, again.reply(), "the client drops its cache")
	again.send(2, "getInvalidations", kept)
	require.NotNil(t, again.reply())
}
