package sshtest

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// filter stands between a client and pkg/sftp's server. Two goroutines carry the packets, one each way.
type filter struct {
	s      *Server
	client io.ReadWriteCloser // the SSH channel
	server net.Conn           // a pipe to pkg/sftp's server
	line   *line

	out  sync.Mutex // one packet at a time to the client
	mu   sync.Mutex
	open map[uint32]string                      // the path in each open request, by request id
	path map[string]string                      // of open files, by handle
	then map[uint32]func(packet) (packet, bool) // replaces the answer to a request, by id; false: it is not sent
	held []packet                               // held writes, in the order of arrival
}

func newFilter(s *Server, client io.ReadWriteCloser, server net.Conn, l *line) *filter {
	return &filter{s: s, client: client, server: server, line: l, open: make(map[uint32]string),
		path: make(map[string]string), then: make(map[uint32]func(packet) (packet, bool))}
}

// patience is how long held writes wait for later ones. A client that waits for answers sends none.
const patience = 20 * time.Millisecond

func (f *filter) run() {
	var wg sync.WaitGroup
	wg.Go(func() {
		f.answers()
		f.client.Close()
		f.server.Close()
	})
	arrived, done := make(chan packet), make(chan struct{})
	wg.Go(func() {
		defer close(arrived)
		for {
			p, err := readPacket(f.client)
			if err != nil {
				return
			}
			select {
			case arrived <- p:
			case <-done:
				return
			}
		}
	})
	f.requests(arrived)
	close(done)
	f.server.Close() // pkg/sftp's server completes the requests that it has received
	f.client.Close()
	wg.Wait()
}

func (f *filter) requests(arrived <-chan packet) {
	for {
		var timeout <-chan time.Time
		if len(f.held) > 0 {
			timeout = time.After(patience)
		}
		select {
		case <-timeout:
			if f.release() != nil {
				return
			}
		case p, ok := <-arrived:
			if !ok {
				f.release()
				return
			}
			if f.request(p) != nil {
				return
			}
		}
	}
}

// release passes on the held writes, the last first.
func (f *filter) release() error {
	held := f.held
	f.held = nil
	for _, p := range slices.Backward(held) {
		if err := writePacket(f.server, p); err != nil {
			return err
		}
	}
	return nil
}

var errCut = errors.New("cut")

func (f *filter) request(p packet) error {
	p = f.translate(p)
	r := f.describe(p)
	f.s.record(&r)
	v := r.Verdict
	if v.kind != hold && r.Op != "write" {
		if err := f.release(); err != nil {
			return err
		}
	}
	switch v.kind {
	case fail:
		if v.code == noSpace {
			return f.reply(fullDisk(p.id()))
		}
		return f.reply(statusPacket(p.id(), v.code))
	case drop:
		return nil
	case late:
		select {
		case <-time.After(v.time):
		case <-f.line.end:
			return errCut
		}
	case deferred:
		go func() {
			select {
			case <-v.until:
				_ = f.pass(r, p) // fails only with the connection
			case <-f.line.end:
			}
		}()
		return nil
	case hang:
		f.line.silence()
		<-f.line.end
		return errCut
	case cutBefore:
		f.line.Close()
		return errCut
	case cutAfter:
		f.answer(p.id(), func(packet) (packet, bool) { f.line.Close(); return nil, false })
	case short, lie:
		code := uint32(Failure)
		if v.kind == lie {
			code = ok
		}
		id := p.id()
		f.answer(id, func(packet) (packet, bool) { return statusPacket(id, code), true })
		p = shorten(p, v.bytes)
	case hold:
		f.held = append(f.held, p)
		return nil
	case endless:
		return f.reply(namesPacket(p.id(), 1000))
	case empty:
		return f.reply(appendString(head(typeData, p.id()), ""))
	case trickle:
		return f.trickle(p.id())
	case size:
		f.answer(p.id(), func(p packet) (packet, bool) { return withSize(p, uint64(v.bytes)), true })
	}
	if r.Op == "write" && len(f.held) > 0 {
		f.held = append(f.held, p)
		return f.release()
	}
	return f.pass(r, p)
}

// pass passes a request on, or answers it where OpenSSH behaves differently from pkg/sftp's server.
func (f *filter) pass(r Request, p packet) error {
	switch {
	case r.Op == "fsync":
		return f.respond(f.fsync(r, p.id()))
	case p[0] == typeExtended && !f.s.has(r.Op):
		return f.reply(statusPacket(p.id(), Unsupported))
	case r.Op == "rename" && !f.s.ReadOnly && !f.s.Replaces:
		return f.respond(statusPacket(p.id(), codeOf(rename(r.Path, r.NewPath))))
	case r.Op == "open" || r.Op == "opendir":
		f.mu.Lock()
		f.open[p.id()] = r.Path
		f.mu.Unlock()
	}
	return writePacket(f.server, p)
}

// respond answers a request that pkg/sftp's server does not get. A verdict about the answer holds for it too.
func (f *filter) respond(p packet) error {
	p, send := f.amend(p)
	if !send {
		return nil
	}
	return f.reply(p)
}

// rename renames as OpenSSH does for a plain rename: a file is linked and unlinked, which never replaces.
func rename(from, to string) error {
	fi, err := os.Lstat(from)
	switch {
	case err != nil:
		return err
	case fi.Mode().IsRegular():
		if err := os.Link(from, to); err != nil {
			return err
		}
		return os.Remove(from)
	}
	if _, err := os.Lstat(to); err == nil {
		return os.ErrExist
	}
	return os.Rename(from, to)
}

// codeOf returns the status for an error, as OpenSSH.
func codeOf(err error) uint32 {
	switch {
	case err == nil:
		return ok
	case errors.Is(err, os.ErrNotExist):
		return noSuchFile
	case errors.Is(err, os.ErrPermission):
		return PermissionDenied
	}
	return Failure
}

func (f *filter) fsync(r Request, id uint32) packet {
	switch {
	case !f.s.has("fsync"):
		return statusPacket(id, Unsupported)
	case f.s.ReadOnly:
		return statusPacket(id, PermissionDenied)
	case r.Path == "":
		return statusPacket(id, Failure)
	}
	return statusPacket(id, ok)
}

// answer sets the function that replaces the answer to a request.
func (f *filter) answer(id uint32, then func(packet) (packet, bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.then[id] = then
}

// answers passes the server's packets to the client.
func (f *filter) answers() {
	for {
		p, err := readPacket(f.server)
		if err != nil {
			return
		}
		p, send := f.amend(p)
		if send && f.reply(p) != nil {
			return
		}
	}
}

func (f *filter) amend(p packet) (packet, bool) {
	if p[0] == typeVersion {
		return f.s.version(p), true
	}
	f.mu.Lock()
	then := f.then[p.id()]
	delete(f.then, p.id())
	opened := f.open[p.id()]
	delete(f.open, p.id())
	if p[0] == typeHandle {
		h, _ := p.strings(5, 1)
		f.path[h[0]] = opened
	}
	f.mu.Unlock()
	switch {
	case then != nil:
		return then(p)
	case p[0] == typeStatus && len(p) >= 9:
		return statusPacket(p.id(), binary.BigEndian.Uint32(p[5:])), true
	case p[0] == typeName && f.s.Chroot:
		return f.hideRoot(p), true
	}
	return p, true
}

func (f *filter) reply(p packet) error {
	f.out.Lock()
	defer f.out.Unlock()
	return writePacket(f.client, p)
}

// trickle sends the beginning of an answer with text, a byte at a time, until the connection ends.
func (f *filter) trickle(id uint32) error {
	f.out.Lock()
	defer f.out.Unlock()
	b := append(binary.BigEndian.AppendUint32(nil, 100_000), head(typeStatus, id)...)
	for {
		if _, err := f.client.Write(b); err != nil {
			return err
		}
		select {
		case <-time.After(patience):
		case <-f.line.end:
			return errCut
		}
		b = []byte{0}
	}
}
