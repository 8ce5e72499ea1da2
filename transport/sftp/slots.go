package sftp

import (
	"errors"
	"io"
	"strings"
	"sync"

	"zodbrepl/transport/ssh"
)

// openSSHChannels is the default limit of OpenSSH, which refuses a channel too many.
const openSSHChannels = 10

// channelLimit returns how many channels a session may have. Only OpenSSH gets several. ProFTPD has one buffer for the
// requests of all channels, so it completes a long write with the bytes of another request, and then waits for ever.
// Its version line is free text, so a list of the servers to avoid would miss it.
func channelLimit(conn ssh.Conn) int {
	server, ok := conn.(interface{ ServerVersion() string }) // an ssh command has one channel
	if ok && strings.Contains(server.ServerVersion(), "-OpenSSH") {
		return openSSHChannels
	}
	return 1
}

// slots count the channels of a session, its own included.
type slots struct {
	sync.Mutex
	limit, taken int
}

// take reserves a slot, and reports whether there was one.
func (s *slots) take() bool {
	s.Lock()
	defer s.Unlock()
	if s.taken >= s.limit {
		return false
	}
	s.taken++
	return true
}

// leave frees the slot of a channel that has ended.
func (s *slots) leave() {
	s.Lock()
	defer s.Unlock()
	s.taken--
}

func (s *slots) exhausted() bool {
	s.Lock()
	defer s.Unlock()
	return s.taken >= s.limit
}

var errNoChannel = errors.New("the connection may have no more channels")

// further opens a further channel, for a subsystem or a command, unless the limit is reached.
func (s *session) further(open func(string) (io.Reader, io.WriteCloser, error), what string) (io.Reader,
	io.WriteCloser, error) {
	if s.dead() != nil || !s.slots.take() {
		return nil, nil, errNoChannel
	}
	r, w, err := open(what)
	if err != nil {
		s.slots.leave()
	}
	return r, w, err
}
