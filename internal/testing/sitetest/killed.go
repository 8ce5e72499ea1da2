package sitetest

import (
	"fmt"
	"strings"
	"time"
)

// killReader leaves the lease of a killed reader on a chain that is about to expire. It holds the chain for a day.
func (h history) killReader() {
	h.nearExpiry()
	h.missed[undone(h.master, "verify")] = "has not been verified" // no job has run in those months
	where := pick(h, h.master+repository, directory)
	full := h.increments(where)[0].Content.File
	stamp, _, _ := strings.Cut(full, ".")
	lease := where + "readers/" + stamp + ".0123456789abcdef"
	h.leave(lease, fmt.Sprintf(`{"host": "spare", "renewed_at": %q}`, time.Now().Format(time.RFC3339)))

	h.pass(time.Minute)
	h.pass(23 * time.Hour)
	h.requireLeft(true, lease, where+full)

	h.calm() // a reader is no cause for a hold
	if h.files[where+full].decoded == nil {
		h.requireLeft(false, lease)
	}
}

// killWriter leaves what a killed shipment of another host has begun in the directory: a temporary file, which a
// shipment removes after a week, and a blob without a list, which prune --orphans removes after a day.
func (h history) killWriter() {
	stamp := time.Now().UTC().Format("2006-01-02-15-04-05")
	temporary := fmt.Sprintf("%s%s.fsz.%064x.%016x.tmp", directory, stamp, 1, 1)
	blob := directory + storedBlob(7, h.db[0].tid)
	prune := []string{"prune", "-r", h.path(directory), "--orphans", "--keep-last", "-1"}
	h.leave(temporary, "a part")
	h.leave(blob, "a blob")
	h.hasOrphans = true

	h.work(true)
	h.change(prune...)
	h.requireLeft(true, temporary, blob)

	time.Sleep(8 * day)
	h.work(true)
	h.change(prune...)
	h.requireLeft(false, temporary, blob)
}

// leave writes a file of a command that was killed just now.
func (s *site) leave(path, content string) {
	s.note("KILLED: a command leaves %s", path)
	s.write(path, content)
	s.scan()
}

// requireLeft fails unless the files are all there, or all gone.
func (s *site) requireLeft(mustStay bool, paths ...string) {
	for _, path := range paths {
		switch isThere := s.files[path].decoded != nil; {
		case mustStay && !isThere:
			s.fail("last copy: %s is removed, although its command may still be running", path)
		case !mustStay && isThere:
			s.fail("alarms: %s of a killed command stays", path)
		}
	}
}
