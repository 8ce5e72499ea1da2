package zeo

import (
	"context"
	"encoding/binary"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// Nearly all requests are a loadBefore in one form: the pickled tuple (id, False, "loadBefore", arguments).
// Its id is the arguments, oid and tid. They are read without the general decoder, and the data of an object is sent
// from the buffer into which it was read from the file.
const (
	loadHead  = "\x80\x03("
	loadName  = "\x89X\x0a\x00\x00\x00loadBefore"
	loadName2 = "\x89U\x0aloadBefore" // from Python 2
	idsSize   = 2*(2+8) + 1           // oid and tid, each with opcode and length, and the opcode of their tuple
)

// loadOf returns the id of a loadBefore in that form. ok is false for any other request.
func loadOf(request []byte) (id []byte, ok bool) {
	if len(request) < len(loadHead)+2*idsSize+2 || string(request[:len(loadHead)]) != loadHead {
		return nil, false
	}
	id, rest := request[len(loadHead):][:idsSize], request[len(loadHead)+idsSize:]
	name, args := rest[:len(rest)-idsSize-2], rest[len(rest)-idsSize-2:]
	isID := func(b []byte) bool { return string(b[:2]) == "C\x08" || string(b[:2]) == "U\x08" }
	ok = isID(id) && isID(id[10:]) && id[idsSize-1] == pickle.OpTuple2 &&
		(string(name) == loadName || string(name) == loadName2) &&
		string(args[:idsSize]) == string(id) && string(args[idsSize:]) == "t."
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
		var message []byte
		if r.large == nil {
			message = loaded(buf, id, r)
		}
		waits := c.more && len(message) < slabSize/2 // for the answers to the next requests
		added := c.storage.unlessOld(oid, r, func() {
			switch {
			case r.large != nil:
				c.reply(pickled(id), 0, tuple{r.large, r.from, r.end()})
			case waits:
				c.copy(message)
			default:
				c.lend(message)
			}
		})
		if added {
			if !waits {
				c.flush()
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
	message = appendValue(message, r.end())
	message = append(message, pickle.OpTuple3, pickle.OpTuple, pickle.OpStop)
	binary.BigEndian.PutUint32(message, uint32(len(message)-4))
	return message
}

// unlessOld lets add put a revision of an object into a queue, unless it is no longer the current one.
func (s *Storage) unlessOld(oid filestorage.OID, r revision, add func()) (added bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r.to == 0 {
		if pos, _ := s.index.Get(oid); s.file != r.file || pos != r.pos {
			return false
		}
	}
	add()
	return true
}
