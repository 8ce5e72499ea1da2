package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strings"
	"syscall"

	"zodbrepl/internal/fault"
)

// maxPath is the greatest length of a path whose variables are replaced.
const maxPath = 4096

// mayExist reports whether a path exists as it is written, or that cannot be determined.
func mayExist(path string) bool {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrPermission) { // su and sudo keep a working directory in which no relative path works
		return strings.HasPrefix(path, "/")
	}
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.ENAMETOOLONG)
}

// throughName returns a path up to the end of the name that has the byte at an index.
func throughName(path string, at int) string { return path[:at+strings.IndexByte(path[at:]+"/", '/')] }

// ExpandHome replaces ~ or ~USER at the beginning of a path, unless a file has that very name.
func ExpandHome(path string) (string, error) {
	home, rest, err := cutHome(path)
	return home + rest, err
}

func cutHome(path string) (home, rest string, err error) {
	head, _, hasSlash := strings.Cut(path, "/")
	if !strings.HasPrefix(head, "~") || head != "~" && !hasSlash || mayExist(head) {
		return "", path, nil
	}
	if head == "~" {
		home, err = os.UserHomeDir()
	} else {
		var u *user.User
		if u, err = user.Lookup(head[1:]); err == nil {
			home = u.HomeDir
		}
	}
	if home == "" {
		return "", "", fault.New(fault.Usage, "cannot determine the home directory %s", head).Because(err).
			Remedy("give the full path")
	}
	return home, path[len(head):], nil
}

// ExpandPath is ExpandHome, and replaces each ${NAME} with that environment variable, which must have a value. A URL
// stays as it is, and so does a path that exists with "${" in a name.
func ExpandPath(path string) (string, error) {
	if strings.Contains(path, "://") {
		return path, nil
	}
	done, rest, err := cutHome(path)
	at := strings.Index(rest, "${")
	if err != nil || at < 0 || mayExist(done+throughName(rest, at)) {
		return done + rest, err
	}
	for len(done) <= maxPath {
		before, after, found := strings.Cut(rest, "${")
		if !found {
			return done + rest, nil
		}
		name, after, closed := strings.Cut(after, "}")
		if !closed || !isName("x"+name) || name == "" {
			return "", fmt.Errorf("%q is not valid: write a variable as ${NAME}, without a default", path)
		}
		value := os.Getenv(name)
		if value == "" {
			return "", fault.New(fault.Usage, "the environment variable %s is empty or not set", name).
				Remedy("set %s, also for cron and systemd, or give the full path", name)
		}
		done, rest = done+before+value, after
	}
	return "", fmt.Errorf("the path has more than %d bytes when its variables are replaced", maxPath)
}

// SplitPlaces splits paths and URLs at each comma that a full path, a URL or nothing follows. Any other comma is part
// of a name, as in /mnt/a,b.
func SplitPlaces(text string) (places []string) {
	if !strings.Contains(text, ",") || strings.Trim(text, ", \t") == "" {
		return []string{text}
	}
	for part := range strings.SplitSeq(text, ",") {
		next := strings.TrimSpace(part)
		if places == nil || next == "" || strings.IndexAny(next, "/~$") == 0 || strings.Contains(next, "://") {
			places = append(places, part)
		} else {
			places[len(places)-1] += "," + part
		}
	}
	for i := range places {
		places[i] = strings.TrimSpace(places[i])
	}
	return slices.DeleteFunc(places, func(place string) bool { return place == "" })
}
