package app

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"zodbrepl/internal/fault"
)

// cleanPaths makes the paths clean that options name, wherever their values come from. The placeholder of an option
// says that it names a directory or a file of this host. The package transport does the same for repositories.
func (v *Values) cleanPaths() error {
	clean := map[string]func(string) (string, error){"DIR": CleanPath, "FILE": CleanFile, "DATA.FS": CleanFile}
	for _, f := range v.flags {
		name, _ := namesOf(f)
		_, placeholder := UsageOf(f)
		value, do := v.Text(name), clean[placeholder]
		if value == "" || do == nil || strings.Contains(value, "://") {
			continue
		}
		path, err := do(value)
		if err == nil && path != value {
			err = v.assign(name, path)
		}
		if err != nil {
			return fault.New(fault.Usage, "%s: --%s %s", v.command.Name, name, value).Because(err)
		}
	}
	return nil
}

// CleanPath returns a path to which a suffix can be appended, so that <path>.old lies beside it: without a slash at
// its end, and with a name in place of "." and "..".
func CleanPath(path string) (string, error) {
	up := strings.LastIndex("/"+path+"/", "/../")
	if clean := filepath.Clean(path); up < 0 && clean != "." {
		return clean, nil
	}
	here, err := os.Getwd()
	if err != nil || up < 0 {
		return here, err
	}
	// Behind a link, ".." is the directory around its target.
	up += len("..")
	before := path[:up]
	if !filepath.IsAbs(path) {
		before = here + "/" + before
	}
	before, err = filepath.EvalSymlinks(before)
	return filepath.Join(before, path[up:]), err
}

// CleanFile is CleanPath for a file, which is no directory.
func CleanFile(path string) (string, error) {
	if strings.HasSuffix(path, "/") {
		return "", errors.New("the path of a file must not end with '/'")
	}
	return CleanPath(path)
}

func IsDirectory(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.IsDir()
}

func IsRegularFile(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.Mode().IsRegular()
}

func IsPresent(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
