package accesskey

import (
	"cmp"
	"os"
	"sync"
)

// process has the sources of this process's keys. Like the AWS_* variables, they hold for every bucket that it opens.
var process struct {
	sync.Mutex
	configs []string
	tried   map[string]Key // by the name of a target
}

// Use makes Find search the access keys beside these configurations, which need not exist. Without any it finds none.
func Use(configs ...string) {
	process.Lock()
	defer process.Unlock()
	process.configs = configs
}

// configFor returns the configuration that has a file for the key of a target, or else the first one, or else "".
func configFor(target string) string {
	process.Lock()
	configs := process.configs
	process.Unlock()

	for _, config := range configs {
		if _, err := os.Lstat(Path(config, target)); err == nil {
			return config
		}
	}
	return cmp.Or(configs...)
}

// Try makes this process use only k for a target, until end is called. So a key is tested before it is stored, and no
// other key passes the test in its place.
func Try(target string, k Key) (end func()) {
	_, name := identify(target)
	process.Lock()
	defer process.Unlock()
	if process.tried == nil {
		process.tried = map[string]Key{}
	}
	process.tried[name] = k
	return func() {
		process.Lock()
		defer process.Unlock()
		delete(process.tried, name)
	}
}

// Found is the key that this process has for a target. The zero value is none.
type Found struct {
	Key
	IsOnly bool // the environment does not count: see Try
}

// Find returns the key that is stored for a target now, or that is being tried.
func Find(target string) (Found, error) {
	_, name := identify(target)
	config := configFor(target)
	process.Lock()
	k, isTried := process.tried[name]
	process.Unlock()

	if isTried || config == "" {
		return Found{Key: k, IsOnly: isTried}, nil
	}
	k, _, err := Load(config, target)
	return Found{Key: k}, err
}

// IsAccountInEnvironment reports whether the AWS_* variables select an account. Whoever sets them means that account,
// which may have other rights than the stored key.
func IsAccountInEnvironment() bool {
	k, _ := FromEnvironment()
	if k.ID != "" || IsProfileInEnvironment() {
		return true
	}
	file, err := os.Stat(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"))
	return err == nil && file.Size() > 0
}

// IsProfileInEnvironment reports whether the AWS_* variables select a profile of ~/.aws.
func IsProfileInEnvironment() bool {
	return os.Getenv("AWS_PROFILE") != "" || os.Getenv("AWS_DEFAULT_PROFILE") != ""
}
