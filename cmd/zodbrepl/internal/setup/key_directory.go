package setup

import (
	"fmt"
	"path/filepath"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/encrypted"
)

// Each pair of keys of a site has a directory beside the configuration: keys, then keys-2, and so on.

func (k *keyring) directory(n int) string {
	name := "keys"
	if n > 1 {
		name = fmt.Sprintf("keys-%d", n)
	}
	return filepath.Join(filepath.Dir(k.Config), name)
}

// isKeyDirectory reports whether a key is in one of those directories.
func (k *keyring) isKeyDirectory(key string) bool {
	dir := filepath.Dir(key)
	return dir == k.directory(1) || strings.HasPrefix(dir, k.directory(1)+"-")
}

// planNewKeys chooses the directory and the key for a target that the configuration does not have yet. Without --key
// it takes no existing key, except the one that an interrupted run has made for the same target.
func (k *keyring) planNewKeys() error {
	for n := 1; ; n++ {
		k.dir = k.directory(n)
		kept, err := k.kept()
		if err != nil {
			return err
		}
		named := k.namedInDirectory()

		switch {
		case kept == nil && named != "": // any key that init wrote would take its place
			return fault.New(fault.Usage, "init: %s names the key %s, which is missing", k.Config, named).
				Remedy("first give your copy of recovery.key, without --target: %s", k.initCommand("--key", "COPY"))
		case kept == nil:
			k.warnOfOtherSitesKey()
			k.opening = k.typed
			k.areNew = k.typed == nil
			return nil
		case k.typed != nil && k.typed.ID() == kept.ID():
			k.opening = k.typed
			return nil
		case k.typed == nil && k.isKeyOfTypedTarget(named): // planConfig refuses to change its options
			k.opening = kept
			return nil
		case named != "": // these are the keys of another target
		case k.typed != nil:
			return refuseOtherKey(k.typed, kept)
		case kept.CanRecover() && kept.Purpose() == k.purpose():
			k.opening = kept
			return nil
		default:
			return fault.New(fault.Usage, "init: --encrypt makes new keys, but %s exists", kept.path).
				Remedy("to use that key, give it with --key in place of --encrypt\n"+
					"if no backup is encrypted with it, move %s away", fault.Quote(k.dir))
		}
	}
}

// warnOfOtherSitesKey warns if a site with another user has the key that --key gives. It does not refuse: reusing a
// key is what the option is for, and a restore has no other key.
func (k *keyring) warnOfOtherSitesKey() {
	own := k.residentOf(k.Databases[0])
	for _, other := range k.neighbours {
		if own.hasOtherUserThan(other) && k.isTypedKey(other.Key) {
			k.warn("the site %s has the same key, so one recovery.key decrypts the backups of both", other.file.Name())
			return
		}
	}
}

// purpose returns the site and the targets for which new keys are made.
func (k *keyring) purpose() string {
	var targets []string
	for _, db := range k.Databases {
		for _, target := range db.targets {
			targets = append(targets, target.Name)
		}
	}
	name := k.siteName
	if name == "" {
		name = k.Databases[0].Name
	}
	return encrypted.PurposeOf(name+" ("+k.SiteConfig+")", targets)
}

// namedInDirectory returns a key in the directory that a database of the existing configuration uses, or "".
func (k *keyring) namedInDirectory() string {
	file, _ := app.ReadConfig(k.Config) // planConfig reports an error
	for _, st := range file.Storages {
		for _, path := range []string{k.path(encrypted.WriterFile), k.path(encrypted.RecoveryFile)} {
			if site.Of(st).UsesKey(path) {
				return path
			}
		}
	}
	return ""
}

// isKeyOfTypedTarget reports whether the configuration has each given target already, with this key.
func (k *keyring) isKeyOfTypedTarget(key string) bool {
	configured, _ := k.file.Databases() // planConfig reports an error
	if key == "" || len(configured) == 0 {
		return false
	}
	db := configured[0]
	count := 0
	for _, target := range db.Targets {
		if k.isTyped(db.Name, target) && target.WithKey(db.Key).Key == key {
			count++
		}
	}
	return count == len(k.targets)
}

// useKeysOfTypedTargets selects the directory of the key that the configuration has for the given targets. It refuses
// --encrypt for one that is not encrypted.
func (k *keyring) useKeysOfTypedTargets() error {
	db := k.Databases[0]
	for _, target := range db.copies() {
		if !k.isTyped(db.Name, target) {
			continue
		}
		key := target.WithKey(db.configuredKey).Key
		if key == "" && k.encrypt {
			return fault.New(fault.Usage, "init: the target %s is not encrypted", target.Name).
				Remedy("to encrypt, add a new, empty target with --target and --encrypt")
		}
		if k.isKeyDirectory(key) {
			k.dir = filepath.Dir(key)
		}
	}
	return nil
}
