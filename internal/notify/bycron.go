package notify

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// ByCron reports whether cron has started this process, perhaps through a shell or a script.
func ByCron() bool {
	for pid, state := os.Getppid(), ""; pid > 0; {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // 812 (cron) S 1 ...
		_, name, _ := strings.Cut(string(stat), "(")
		end := strings.LastIndex(name, ") ")
		if err != nil || end < 0 {
			return false
		}
		if slices.Contains([]string{"cron", "crond", "fcron", "anacron"}, strings.ToLower(name[:end])) {
			return true
		}
		if _, err := fmt.Sscan(name[end+2:], &state, &pid); err != nil {
			return false
		}
	}
	return false
}
