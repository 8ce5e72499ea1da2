package zeo

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage/pickle"
)

const (
	// maxRequest is the most bytes of a request. Those of a reader have some dozen.
	maxRequest = 1 << 20
	// smallRequest is the size up to which a request is always read. The larger ones of all clients share maxLarge.
	smallRequest = 4 << 10
	maxLarge     = 16 << 20
	// maxOpcodes bounds the memory of a decoded request, which is some dozen bytes for each.
	maxOpcodes = 10_000
	// maxLabel is how much is kept of a client's label, and repeated of any other text.
	maxLabel = 200
)

// malformed is the error of a client that does not speak the protocol.
type malformed struct{ what string }

func (e *malformed) Error() string { return e.what }

// frame reads a message of at most limit bytes: 4 bytes of length, big-endian, come before it. It uses buf if that is
// large enough.
func frame(in *bufio.Reader, buf []byte, limit uint32) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return nil, &malformed{fmt.Sprintf("a message of %d bytes", size)}
	}
	if uint32(cap(buf)) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	_, err := io.ReadFull(in, buf)
	return buf, err
}

// hasFrame reports whether a whole message was read ahead.
func hasFrame(in *bufio.Reader) bool {
	if in.Buffered() < 4 {
		return false
	}
	head, _ := in.Peek(4)
	return uint32(in.Buffered()-4) >= binary.BigEndian.Uint32(head)
}

// receive returns the next request, which is valid until release. A client that has registered may be idle for ever,
// but has only one timeout to complete a request that it has begun.
func (c *client) receive(in *bufio.Reader) (request []byte, err error) {
	if _, err := in.Peek(1); err != nil {
		return nil, err
	}
	if c.storage != nil && !hasFrame(in) {
		_ = c.conn.SetReadDeadline(time.Now().Add(c.limits.step))
		defer func() {
			_ = c.conn.SetReadDeadline(time.Time{})
			if errors.Is(err, os.ErrDeadlineExceeded) {
				c.close(fmt.Sprintf("the client has not completed a request within %s", c.limits.step))
			}
		}()
	}
	head, err := in.Peek(4)
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head)
	if size <= smallRequest || size > maxRequest {
		c.small, err = frame(in, c.small, smallRequest)
		return c.small, err
	}
	if c.server.large.Add(int64(size)) > maxLarge {
		c.server.large.Add(-int64(size))
		c.close(fmt.Sprintf("no memory is left for its request of %d bytes: other clients send large ones", size))
		return nil, io.EOF
	}
	c.large = int64(size)
	return frame(in, nil, maxRequest)
}

// release gives the memory of a large request back to all clients.
func (c *client) release() {
	if c.large > 0 {
		c.server.large.Add(-c.large)
		c.large = 0
	}
}

// decode returns the tuple (id, async, method, arguments) of a request. It shares no memory with the request.
func decode(request []byte) (tuple, error) {
	r := pickle.NewReader(request)
	for n := 0; r.More(); n++ {
		if r.Next(); n == maxOpcodes {
			return nil, &malformed{fmt.Sprintf("a message of more than %d opcodes", maxOpcodes)}
		}
	}
	message, err := pickle.Decode(withNewObj(request), prefixClass{})
	m, ok := message.(tuple)
	if err != nil || !ok || len(m) != 4 || !isShort(m[0]) { // the reply repeats the id
		return nil, &malformed{"a message that is not a call"}
	}
	return m, nil
}

// isShort reports whether a value is a number, a short text or a short tuple of these. Any other may be huge when
// it is printed or pickled: a pickle can name one text many times.
func isShort(value any) bool {
	isOther := func(v any) bool {
		switch v.(type) {
		case nil, bool, int64, float64:
			return false
		}
		text, ok := textOf(v)
		return !ok || len(text) > maxLabel
	}
	if elements, ok := value.(tuple); ok {
		return len(elements) <= 4 && !slices.ContainsFunc(elements, isOther)
	}
	return !isOther(value)
}

// textOf returns a text or bytes as a string. Python 2 has one type for both, which is decoded as either.
func textOf(value any) (string, bool) {
	if b, ok := value.([]byte); ok {
		return string(b), true
	}
	text, ok := value.(string)
	return text, ok
}

// shortText returns the beginning of any value as a text.
func shortText(value any) string {
	text, ok := textOf(value)
	if !ok && isShort(value) {
		text = fmt.Sprint(value)
	}
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxLabel)], ""))
}

// idOf returns the number in the 8 bytes of an oid or tid.
func idOf(value any) (uint64, bool) {
	text, _ := textOf(value)
	if len(text) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64([]byte(text)), true
}
