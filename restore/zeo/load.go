package zeo

import (
	"context"
	"encoding/binary"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/internal/pickle"
)

// Nearly all requests are a loadBefore in one form: the pickled tuple (id, False, "loadBefore", arguments).
// Its id is the arguments, oid and tid. They are read without the general decoder, and the data of an object is sent
// from the buffer into which it was read from the file.
const (
	loadHead = "\x80\x03("
	loadName = "\x89X\x0a\x00\x00\x00loadBefore"
	idsSize  = 2*(2+8) + 1 // oid and tid, each with opcode and length, and the opcode of their tuple
	loadSize = len(loadHead) + idsSize + len(loadName) + idsSize + 2
)

// loadOf returns the id of a loadBefore in that form. ok is false for any other request.
func loadOf(request []byte) (id []byte, ok bool) {
	if len(request) != loadSize || string(request[:len(loadHead)]) != loadHead {
		return nil, false
	}
	id, rest := request[len(loadHead):][:idsSize], request[len(loadHead)+idsSize:]
	ok = string(id[:2]) == "C\x08" && string(id[10:12]) == "C\x08" && id[idsSize-1] == pickle.OpTuple2 &&
		string(rest[:len(loadName)]) == loadName && string(rest[len(loadName):][:idsSize]) == string(id) &&
		string(rest[len(loadName)+idsSize:]) == "t."
	return id, ok
}

func (c *client) loadBefore(_ context.Context, id any, args tuple) (any, error) {
	ids, err := idsIn(args, 2)
	if err != nil {
		return nil, err
	}
	return nil, c.load(appendValue(nil, id), filestorage.OID(ids[0]), filestorage.TID(ids[1]))
}

const (
	room       = 64       // bytes before a record in a buffer, for the head of an answer
	bufferSize = 80 << 10 // nearly all objects fit in: Zope divides large files into those of 64 KiB
)

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// load sends the revision of an object before a transaction. It returns nil if there was none, errAnswered otherwise.
func (c *client) load(id []byte, oid filestorage.OID, tid filestorage.TID) error {
	c.server.loads.Add(1)
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	for {
		r, ok, err := c.storage.before(oid, tid, buf[room:])
		if err != nil || !ok {
			return err
		}
		message := loaded(buf, id, r)
		if mine, ok := c.storage.answer(c, oid, r, message); ok {
			if mine {
				c.send(message)
				c.write()
			}
			return errAnswered
		}
	}
}

// loaded returns the answer with a revision, in buf if its data is there.
func loaded(buf *[bufferSize]byte, id []byte, r revision) []byte {
	const data = room + filestorage.DataHeaderSize
	var space [data]byte
	head := append(space[:0], "\x00\x00\x00\x00"+loadHead...)
	head = append(head, id...)
	head = append(head, "K\x00X\x06\x00\x00\x00.reply"...)
	head = pickle.AppendBytesHeader(head, len(r.data))
	var message []byte
	if len(head) <= data && &r.data[0] == &buf[data] {
		message = buf[data-len(head):][:len(head)+len(r.data)]
		copy(message, head)
	} else {
		message = append(append(make([]byte, 0, len(head)+len(r.data)+room), head...), r.data...)
	}
	message = appendValue(message, r.from)
	if r.to == 0 {
		message = append(message, pickle.OpNone)
	} else {
		message = appendValue(message, r.to)
	}
	message = append(message, pickle.OpTuple3, pickle.OpTuple, pickle.OpStop)
	binary.BigEndian.PutUint32(message, uint32(len(message)-4))
	return message
}

// answer puts an answer with a revision of an object into the queue, unless it is no longer the current one. When
// nothing waits there, mine is true, and the caller sends it.
func (s *Storage) answer(c *client, oid filestorage.OID, r revision, message []byte) (mine, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r.to == 0 {
		if pos, _ := s.index.Get(oid); s.file != r.file || pos != r.pos {
			return false, false
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing || len(c.out) > 0 || c.more || c.reason != "" {
		c.out = append(c.out, message...)
		return false, true
	}
	c.writing = true
	return true, true
}
