package units

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"zodbrepl/internal/sys/durable"
)

var (
	runsServiceJob = regexp.MustCompile(`\bzodbrepl +(backup|verify|drill|prune|check)\b`)
	needsOneSite   = regexp.MustCompile(
		`\bzodbrepl +(prune|recover|(backup|ship|verify|drill)\b[^;&|]* --(prune|target|key))\b`)
	selectsSite = regexp.MustCompile(
		` (-[fr]|--(storage|config|data|repository))\b|\bZODBREPL_(STORAGE|CONFIG|DATA|REPOSITORY)=`)
)

// CronLine is a line of a crontab that is not a comment.
type CronLine struct {
	Path string
	User string // who runs it
	Text string
}

// NeedsSiteName reports whether the line runs a command that exits with code 2 once its user has several sites.
func (l CronLine) NeedsSiteName() bool {
	return needsOneSite.MatchString(l.Text) && !selectsSite.MatchString(l.Text)
}

// CronLines returns the lines of the crontabs that this user can read.
func (s Systemd) CronLines() (lines []CronLine) {
	for _, pattern := range []string{"etc/crontab", "etc/cron.d/*", "var/spool/cron/*", "var/spool/cron/crontabs/*"} {
		paths, _ := filepath.Glob(filepath.Join(s.Root, pattern))
		for _, path := range paths {
			content, _ := durable.ReadFile(path, maxFile)
			for text := range strings.Lines(string(content)) {
				text, _, _ = strings.Cut(text, "#")
				line := CronLine{Path: path, User: filepath.Base(path), Text: strings.TrimSpace(text)}
				if strings.HasPrefix(pattern, "etc/") {
					line.User = userAfterSchedule(text)
				}
				if line.Text != "" {
					lines = append(lines, line)
				}
			}
		}
	}
	return lines
}

// userAfterSchedule returns the user of a line in a crontab of the system, or "" if the line has none.
func userAfterSchedule(line string) string {
	fields := strings.Fields(line)
	switch {
	case len(fields) > 1 && strings.HasPrefix(fields[0], "@"): // such as @daily
		return fields[1]
	case len(fields) > 5:
		return fields[5]
	}
	return ""
}

// CronFiles returns the crontabs that this user can read, and that have a line which runs a job of the service.
func (s Systemd) CronFiles() (files []string) {
	for _, line := range s.CronLines() {
		if runsServiceJob.MatchString(line.Text) {
			files = append(files, line.Path)
		}
	}
	return slices.Compact(files)
}
