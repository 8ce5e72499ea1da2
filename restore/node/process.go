package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// IsZodbrepl reports whether a process is this program. One that was started as /proc/self/exe, as the jobs of the
// service are, has the name only in its command line.
func IsZodbrepl(pid int) bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	program, _, _ := strings.Cut(string(line), "\x00")
	return strings.TrimSpace(string(name)) == "zodbrepl" || filepath.Base(program) == "zodbrepl"
}
