package notify

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"sync"
)

// textHash returns the end of the key under which release 10db72c recorded a problem with this text. It only serves to
// recognize such a key, which is then replaced. Nothing in this file may change.
func textHash(text string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(gist(text)))) }

// gist returns a message without its parts that differ from run to run while the problem is the same: times, numbers,
// tids, names of increments and entries, and the port of a connection. The name or the address of a host stays.
func gist(text string) string {
	return varying().ReplaceAllStringFunc(text, func(part string) string {
		if address().MatchString(part) {
			return part
		}
		return "#"
	})
}

var (
	address = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\D{0,2}\d+\.\d+\.\d+\.\d+$`) })
	varying = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|[\s=("']|":)(\d+\.\d+\.\d+\.\d+\b|\d[\w.:%µ-]*)|` +
			`:\d+->|\d{4}(-\d\d){5}|\d{5}-\d{10}|\b[0-9a-f]{16,}\b`)
	})
)
