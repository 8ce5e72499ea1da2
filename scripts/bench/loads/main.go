// Command loads asks a ZEO server for random objects, with many clients at once, and prints how many answers a second
// came, and how long they took: the median and the 99th percentile in ms.
//
//	loads ADDRESS DATA.FS CLIENTS SECONDS
//
// A client sends its next request when it has the answer to the last one. One thread serves all clients, with hardly
// more than the system calls for it: the server shares the processor with them. Go's scheduler learns of none.
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
)

// The pickles of the messages (ZEO: asyncio/marshal.py). The request has oid and tid twice: the second time as the
// arguments. The answer has them as well, then 0, or 2 for an exception.
const (
	register = "\x80\x03(K\x01K\x00X\x08\x00\x00\x00registerX\x01\x00\x00\x001\x88\x86t."
	ids      = "C\x08\x00\x00\x00\x00\x00\x00\x00\x00C\x08\x7f\xff\xff\xff\xff\xff\xff\xff\x86"
	load     = "\x80\x03(" + ids + "\x89X\x0a\x00\x00\x00loadBefore" + ids + "t."
	failed   = 3 + len(ids) + 1 // where the answer has 0 or 2
)

func main() {
	var n [2]int
	for i := range n {
		var err error
		if n[i], err = strconv.Atoi(os.Args[i+3]); err != nil {
			log.Fatal(err)
		}
	}
	objects, clients := oidsOf(os.Args[2]), make([]*client, n[0])
	for i := range clients {
		clients[i] = connect(os.Args[1], i)
	}
	for _, c := range clients { // a standby takes its time for that
		c.register()
	}
	took := make([]time.Duration, 0, 1<<20)
	begun := time.Now()
	end := begun.Add(time.Duration(n[1]) * time.Second)
	for _, c := range clients {
		c.ask(objects, begun)
	}
	for now := begun; now.Before(end); {
		for _, e := range ready(clients) {
			c := clients[e.Fd]
			if !c.receive() {
				continue
			}
			now = time.Now()
			took = append(took, now.Sub(c.sent))
			c.ask(objects, now)
		}
	}
	seconds := time.Since(begun).Seconds()
	slices.Sort(took)
	fmt.Printf("%.0f %.3f %.3f\n", float64(len(took))/seconds, ms(took[len(took)/2]), ms(took[len(took)*99/100]))
}

// oidsOf returns the objects of a Data.fs. A pack leaves gaps between their oids.
func oidsOf(data string) (oids []uint64) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		log.Fatal(err)
	}
	defer closer.Close()
	var index filestorage.Index
	size, err := f.Size()
	if err == nil {
		err = f.ExtendIndex(context.Background(), &index, filestorage.MagicSize, size)
	}
	if err != nil {
		log.Fatal(err)
	}
	for oid := range index.All() {
		oids = append(oids, uint64(oid))
	}
	return oids
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// client is a connection, whose descriptor is used without Go's poller.
type client struct {
	file    *os.File
	fd      int
	request []byte
	sent    time.Time
	rest    []byte // the beginning of a message
}

func connect(address string, number int) *client {
	network := "tcp"
	if strings.Contains(address, "/") {
		network = "unix"
	}
	conn := must(net.Dial(network, address))
	file := must(conn.(interface{ File() (*os.File, error) }).File())
	c := &client{file: file, fd: int(file.Fd()), request: message(load)} // Fd makes it blocking
	if err := unix.EpollCtl(poller, unix.EPOLL_CTL_ADD, c.fd, &unix.EpollEvent{Events: unix.EPOLLIN,
		Fd: int32(number)}); err != nil {
		log.Fatal(err)
	}
	return c
}

func (c *client) register() {
	c.finish()
	must(unix.Write(c.fd, append(message("Z5"), message(register)...)))
	c.finish()
}

func message(text string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}

func (c *client) ask(objects []uint64, now time.Time) {
	oid := objects[rand.IntN(len(objects))]
	for _, at := range []int{4 + 3 + 2, len(c.request) - 2 - len(ids) + 2} {
		binary.BigEndian.PutUint64(c.request[at:], oid)
	}
	c.sent = now
	call(unix.SYS_WRITE, c.fd, unsafe.Pointer(&c.request[0]), len(c.request))
}

var buf [256 << 10]byte

// receive reads once, and reports whether an answer is complete. Invalidations come in between, with the id 0.
func (c *client) receive() (answered bool) {
	n := call(unix.SYS_READ, c.fd, unsafe.Pointer(&buf[0]), len(buf))
	if n == 0 {
		log.Fatal("the server has closed the connection")
	}
	b := buf[:n]
	if len(c.rest) > 0 {
		c.rest = append(c.rest, b...)
		b = c.rest
	}
	for len(b) >= 4 && len(b) >= 4+int(binary.BigEndian.Uint32(b)) {
		var m []byte
		m, b = b[4:][:binary.BigEndian.Uint32(b)], b[4+binary.BigEndian.Uint32(b):]
		if bytes.HasPrefix(m, []byte("\x80\x03(K\x00")) {
			continue
		}
		answered = true
		if !c.sent.IsZero() && len(m) > failed && m[failed] == 2 {
			log.Fatalf("the server has no such object: %q", m)
		}
	}
	c.rest = append(c.rest[:0], b...)
	return answered
}

func (c *client) finish() {
	for !c.receive() {
	}
}

var (
	poller = must(unix.EpollCreate1(0))
	events [64]unix.EpollEvent
)

// ready returns the numbers of the clients for which something has come. A single one waits when it reads.
func ready(clients []*client) []unix.EpollEvent {
	if len(clients) == 1 {
		return events[:1]
	}
	return events[:call(unix.SYS_EPOLL_PWAIT, poller, unsafe.Pointer(&events[0]), len(events))]
}

// call is a system call on a descriptor. The fourth argument is the time for which epoll_pwait waits: forever.
func call(number uintptr, fd int, p unsafe.Pointer, size int) int {
	for {
		n, _, err := unix.RawSyscall6(number, uintptr(fd), uintptr(p), uintptr(size), ^uintptr(0), 0, 0)
		if err == 0 {
			return int(n)
		}
		if err != unix.EINTR {
			log.Fatal(err)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
