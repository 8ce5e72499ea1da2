package zeo

import (
	"encoding/binary"
	"net"
	"sync"
	"time"
)

const (
	// writeStep is how many bytes a client must take within one timeout.
	writeStep = 256 << 10
	// slabSize is the most bytes of short messages that are sent with one write.
	slabSize = 64 << 10
)

// queue sends the messages to one client, in their order. It keeps little memory of its own: invalidations are shared
// by all clients, large values are read while they are sent, and whoever adds much waits in flush.
type queue struct {
	conn    net.Conn
	limits  limits
	python2 bool // set before the client is registered

	mu           sync.Mutex // also taken while the lock of the storage is held
	parts, spare []part
	replies      slab
	queued, sent int64     // bytes in memory, since the connection began. Some follow each stream
	writing      bool      // a goroutine takes from parts
	progress     sync.Cond // sent has grown, or writing has ended
	reason       string    // why the connection was closed, "" while it is open
}

// part is bytes or a stream.
type part struct {
	bytes  []byte
	stream *stream
}

// slab keeps short messages next to each other, so that they are one part of a queue.
type slab []byte

// keep returns a copy of b.
func (s *slab) keep(b []byte) []byte {
	if len(b) > slabSize {
		return append([]byte(nil), b...)
	}
	if len(*s)+len(b) > cap(*s) {
		*s = make(slab, 0, min(2*max(cap(*s), len(b)), slabSize))
	}
	*s = append(*s, b...)
	return (*s)[len(*s)-len(b):]
}

// close ends the connection, and keeps the first reason.
func (q *queue) close(reason string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.end(reason)
}

// end is close while the lock is held.
func (q *queue) end(reason string) {
	if q.reason == "" {
		q.reason = reason
		go q.conn.Close() // TLS says goodbye, and may wait for that
	}
}

// add adds bytes without copying them. The lock is held.
func (q *queue) add(b []byte) {
	if len(b) == 0 || q.reason != "" {
		return
	}
	q.queued += int64(len(b))
	if n := len(q.parts); n > 0 {
		last := q.parts[n-1].bytes
		if cap(last)-len(last) >= len(b) && &last[:len(last)+1][len(last)] == &b[0] { // neighbours in a slab
			q.parts[n-1].bytes = last[:len(last)+len(b)]
			return
		}
	}
	q.parts = append(q.parts, part{bytes: b})
}

// push sends a message that the client has not asked for, and that never changes. It does not wait. If more is to
// follow, a short message may stay in the queue until then.
func (q *queue) push(message []byte, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queued-q.sent+int64(len(message)) > int64(q.limits.waiting) {
		q.end("the client does not read its messages")
		return
	}
	q.add(message)
	if !q.writing && len(q.parts) > 0 && (!more || q.queued-q.sent >= writeStep) {
		q.writing = true
		go q.write()
	}
}

// translate makes opcodes readable for the client, in place.
func (q *queue) translate(opcodes []byte) {
	if q.python2 {
		toPython2(opcodes)
	}
}

// lend adds a message that must stay as it is until flush has returned.
func (q *queue) lend(message []byte) {
	q.translate(message[4:])
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(message)
}

// copy adds a copy of a message; flush sends it.
func (q *queue) copy(message []byte) {
	q.translate(message[4:])
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(q.replies.keep(message))
}

// post adds a message; flush sends it. The value, or one element of it, may be a stream.
func (q *queue) post(id, flag any, name string, value any) {
	message, body := appendMessage(nil, id, flag, name, value), streamIn(value)
	if body == nil {
		q.copy(message)
		return
	}
	binary.BigEndian.PutUint32(message, uint32(int64(len(message)-4)+body.size))
	q.translate(message[4:body.at])
	q.translate(message[body.at:])
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(q.replies.keep(message[:body.at]))
	q.parts = append(q.parts, part{stream: body})
	q.add(q.replies.keep(message[body.at:]))
}

// reply adds the answer to a request.
func (q *queue) reply(id, flag, value any) { q.post(id, flag, ".reply", value) }

// isFull reports whether enough waits for one write.
func (q *queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queued-q.sent >= slabSize/2
}

// flush returns when all that was added so far is sent, or never will be.
func (q *queue) flush() {
	q.mu.Lock()
	for upTo := q.queued; q.writing && (q.sent < upTo || q.reason != ""); {
		q.progress.Wait()
	}
	mine := !q.writing && len(q.parts) > 0
	q.writing = q.writing || mine
	q.mu.Unlock()
	if mine {
		q.write()
	}
}

// write writes until nothing waits. Only the goroutine that has set writing calls it.
func (q *queue) write() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.parts) > 0 {
		parts := q.parts
		q.parts = q.spare[:0]
		for i := 0; i < len(parts) && q.reason == ""; i++ {
			q.mu.Unlock()
			q.sendPart(parts[i])
			q.mu.Lock()
			q.sent += int64(len(parts[i].bytes))
			parts[i] = part{}
			q.progress.Broadcast()
		}
		q.spare = parts
	}
	q.writing, q.replies = false, q.replies[:0]
	q.progress.Broadcast()
}

// sendPart closes the connection unless it sends the whole part: clients would take the next message for its rest.
func (q *queue) sendPart(p part) {
	if p.stream == nil {
		q.send(p.bytes)
		return
	}
	err := p.stream.sendTo(func(piece []byte) bool {
		if p.stream.isOpcodes {
			q.translate(piece)
		}
		return q.send(piece)
	})
	if err != nil {
		q.close("a reply cannot be completed: " + err.Error())
	}
}

// send reports whether the client has taken the bytes.
func (q *queue) send(b []byte) bool {
	for len(b) > 0 {
		_ = q.conn.SetWriteDeadline(time.Now().Add(q.limits.step))
		n, err := q.conn.Write(b[:min(writeStep, len(b))])
		if b = b[n:]; err != nil {
			q.close("the client does not read its messages: " + err.Error())
			return false
		}
	}
	return true
}
