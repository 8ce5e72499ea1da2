package notify

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// crons are the names of the programs, in lower case.
var crons = []string{"cron", "crond", "fcron", "anacron", "cronie"}

// ByCron reports whether cron has started this process, perhaps through a shell or a script.
func ByCron() bool { return startedByCron(os.DirFS("/proc"), os.Getppid()) }

func startedByCron(proc fs.FS, pid int) bool {
	for state := ""; pid > 0; {
		stat, err := fs.ReadFile(proc, fmt.Sprintf("%d/stat", pid)) // 812 (cron) S 1 ...
		if err != nil {
			return isInCronService(proc)
		}
		_, name, _ := strings.Cut(string(stat), "(")
		end := strings.LastIndex(name, ") ")
		if end < 0 {
			return false
		}
		if slices.Contains(crons, strings.ToLower(name[:end])) {
			return true
		}
		if _, err := fmt.Sscan(name[end+2:], &state, &pid); err != nil {
			return false
		}
	}
	return false
}

// isInCronService is for a host that hides the processes of other users (hidepid).
func isInCronService(proc fs.FS) bool {
	groups, _ := fs.ReadFile(proc, "self/cgroup") // 0::/system.slice/cron.service
	return slices.ContainsFunc(strings.Fields(string(groups)), func(group string) bool {
		name, ok := strings.CutSuffix(path.Base(group), ".service")
		return ok && slices.Contains(crons, name)
	})
}
