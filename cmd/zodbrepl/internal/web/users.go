package web

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/crypto/bcrypt"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/textfile"
)

// maxCost is the greatest cost of a password: about a quarter of a second of one core.
const maxCost = 12

// users checks names and passwords. A guess costs one core a good part of a second, and there is one guess at a time,
// so that guesses slow down neither this host nor a user whose password was right before.
type users struct {
	hashes *reread[map[string][]byte] // of the passwords, by name

	guess sync.Mutex

	mu    sync.Mutex
	salt  []byte
	known map[string][sha256.Size]byte // the last right password of each user, salted, with its hash in the file
}

func newUsers(file string, log *slog.Logger) (*users, error) {
	hashes, err := newReread(func() (map[string][]byte, error) { return readUsers(file) }, log, file)
	if err != nil {
		return nil, err
	}
	u := &users{hashes: hashes, salt: make([]byte, 32), known: map[string][sha256.Size]byte{}}
	_, _ = rand.Read(u.salt) // it never fails
	return u, nil
}

// CheckUsers returns the error that a server would have for a file of users.
func CheckUsers(file string) error {
	_, err := readUsers(file)
	return err
}

// readUsers reads a file of htpasswd -B: a line NAME:HASH for each user.
func readUsers(file string) (map[string][]byte, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fault.New(fault.Usage, "--http-users").Because(err).
			Remedy("check the path and the permissions; htpasswd -B creates such a file")
	}
	hashes := map[string][]byte{}
	lines := bufio.NewScanner(bytes.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		name, hash, hasColon := strings.Cut(line, ":")
		if !hasColon { // the line may have a password
			return nil, fault.New(fault.Usage, "%s:%d: expected a name, a colon and a bcrypt hash", file, n).
				Remedy("remove the line, then: htpasswd -B %s NAME", fault.Quote(file))
		}
		if cost, err := bcrypt.Cost([]byte(hash)); err != nil || cost > maxCost {
			return nil, fault.New(fault.Usage, "%s:%d: the password of %q is not a bcrypt hash with a cost up to %d",
				file, n, name, maxCost).Remedy("htpasswd -B %s %s", fault.Quote(file), fault.Quote(name))
		}
		hashes[name] = []byte(hash)
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	if len(hashes) == 0 {
		return nil, fault.New(fault.Usage, "%s has no user", file).Remedy("htpasswd -B %s NAME", fault.Quote(file))
	}
	return hashes, nil
}

// accept reports whether a request has the name and the password of a user.
func (u *users) accept(q *http.Request) bool {
	name, password, ok := q.BasicAuth()
	if !ok {
		return false
	}
	hashes := u.hashes.get()
	hash, isUser := hashes[name]
	if !isUser { // it must take as long
		for _, hash = range hashes {
			break
		}
	}
	sum := sha256.Sum256([]byte(string(u.salt) + string(hash) + password))
	u.mu.Lock()
	known := u.known[name]
	u.mu.Unlock()
	if subtle.ConstantTimeCompare(known[:], sum[:]) == 1 {
		return true
	}
	u.guess.Lock()
	err := bcrypt.CompareHashAndPassword(hash, []byte(password))
	u.guess.Unlock()
	if err != nil || !isUser {
		return false
	}
	u.mu.Lock()
	u.known[name] = sum
	u.mu.Unlock()
	return true
}
