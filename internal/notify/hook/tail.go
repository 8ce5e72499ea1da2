package hook

import (
	"fmt"
	"strings"
)

// tail keeps the end of what is written to it.
type tail struct {
	end []byte
	cut int
}

func (t *tail) Write(p []byte) (int, error) {
	t.end = append(t.end, p[max(0, len(p)-MaxOutput):]...)
	if over := len(t.end) - MaxOutput; over > 0 {
		t.end = append(t.end[:0], t.end[over:]...)
	}
	t.cut += len(p)
	return len(p), nil
}

func (t *tail) String() string {
	text := strings.TrimSpace(string(t.end))
	if n := t.cut - len(t.end); n > 0 {
		text = fmt.Sprintf("(%d earlier bytes omitted) %s", n, text)
	}
	return text
}
