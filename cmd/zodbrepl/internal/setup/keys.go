package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/encrypted"
)

// heldKey is a key that init has read.
type heldKey struct {
	*encrypted.Key
	path string
	file fs.FileInfo // nil: it was typed, or the pipe is gone
	text []byte
}

func readKey(path string) (*heldKey, error) {
	encrypted.Receive(path)
	key, err := encrypted.ReadKey(path)
	if err != nil {
		return nil, err
	}
	text, isPipe, err := encrypted.FromPipe(path)
	if !isPipe {
		text, err = durable.ReadFile(path, encrypted.MaxKey)
	}
	if err != nil {
		return nil, err
	}

	file, err := os.Stat(path) // without it, a key would pass for a copy of itself
	if err != nil && !(isPipe && errors.Is(err, fs.ErrNotExist)) {
		return nil, err
	}
	return &heldKey{key, path, file, text}, nil
}

// readKeyIfPresent returns nil if there is no such file.
func readKeyIfPresent(path string) (*heldKey, error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return readKey(path)
}

func (k *heldKey) isFile(other *heldKey) bool {
	return k.file != nil && other.file != nil && os.SameFile(k.file, other.file)
}

// keyring knows which key the targets have, and keeps the one that the service needs in a private directory.
type keyring struct {
	*host
	dir        string
	typed      *heldKey // that of --key
	configured *heldKey // that which the configuration names
	opening    *heldKey // with which init reads the targets; nil: none exists, or each child finds it
	areNew     bool     // they are to be generated
}

func (k *keyring) path(name string) string { return filepath.Join(k.dir, name) }

// isFor reports whether the opening key is that of a target.
func (k *keyring) isFor(db *initDatabase, target site.Address) bool {
	if k.configured == nil {
		return !target.DecidesKey()
	}
	own := target.WithKey(db.configuredKey).Key
	if own == "" || own == k.configured.path {
		return own != ""
	}
	key, err := encrypted.ReadKey(own)
	return err == nil && key.ID() == k.opening.ID()
}

// planKeys reads the keys, and refuses one that is not this host's.
func (k *keyring) planKeys() (err error) {
	k.dir = k.directory(1)
	if variable, inherited := (app.Setting{Name: "key"}).InEnvironment(); k.Key == "" && !k.isConfigured {
		k.Key = cmp.Or(inherited...)
		if k.encrypt && site.IsKey(k.Key) {
			return fault.New(fault.Usage, "init: --encrypt makes new keys, but %s names an existing one", variable).
				Remedy("unset that variable\nto use its key, omit --encrypt")
		}
	}
	if site.IsKey(k.Key) {
		if k.typed, err = readKey(site.Absolute(k.Key)); err != nil {
			return err
		}
	}

	switch isWanted := k.encrypt || k.typed != nil; {
	case k.encrypt && k.Key == site.NoKey:
		return fault.New(fault.Usage, "init: --encrypt and --key none exclude each other")
	case isWanted && len(k.Databases[0].copies()) == 0:
		return fault.New(fault.Usage, "init: a key needs --target: the master's own repository is never encrypted")
	case k.isConfigured:
		return k.planConfiguredKeys()
	case !isWanted:
		return nil
	}

	return k.planNewKeys()
}

// kept returns the stronger one of the keys in the directory, nil if there is none.
func (k *keyring) kept() (*heldKey, error) {
	recovery, err := readKeyIfPresent(k.path(encrypted.RecoveryFile))
	if err != nil {
		return nil, err
	}
	writer, err := readKeyIfPresent(k.path(encrypted.WriterFile))
	if err != nil {
		return nil, err
	}
	return cmp.Or(recovery, writer), refuseOtherKey(recovery, writer)
}

func refuseOtherKey(key, has *heldKey) error {
	if key == nil || has == nil || key.ID() == has.ID() {
		return nil
	}
	return fault.New(fault.Usage, "init: %s has the id %s, but %s has the id %s", key.path, key.ID(), has.path,
		has.ID()).Remedy("give the key that belongs to this site\n"+
		"if no backup is encrypted with %s, move that file away", has.path)
}

// planConfiguredKeys is planKeys for a host that is set up.
func (k *keyring) planConfiguredKeys() (err error) {
	if err := k.useKeysOfTypedTargets(); err != nil {
		return err
	}
	path := k.configuredKeyPath()
	if k.isKeyDirectory(path) {
		k.dir = filepath.Dir(path)
	}
	if path == "" {
		if k.encrypt || k.typed != nil {
			return fault.New(fault.Usage, "init: the targets in %s are not encrypted", k.Config).
				Remedy("to encrypt, add a new, empty target with --target and --encrypt")
		}
		return nil
	}

	if k.typed == nil {
		k.configured, err = readKey(path)
	} else {
		k.configured, err = readKeyIfPresent(path)
	}
	if err != nil {
		return err
	}
	if err := refuseOtherKey(k.typed, k.configured); err != nil {
		return err
	}
	if k.encrypt && k.typed == nil {
		k.did("key", "the targets are encrypted already, and keep the existing key %s", path)
	}
	k.opening = k.typed
	if k.typed == nil || !k.movesKey() {
		return nil
	}
	kept, err := k.kept()
	return cmp.Or(err, refuseOtherKey(k.typed, kept))
}

// configuredKeyPath returns the key of an encrypted target, "" if there is none. Of several, it returns the one that
// belongs to --key, or else one that init keeps, or else the first.
func (k *keyring) configuredKeyPath() (chosen string) {
	for _, db := range k.Databases {
		for _, target := range db.copies() {
			path := target.WithKey(db.configuredKey).Key
			if k.isTypedKey(path) {
				return path
			}
			if chosen == "" || filepath.Dir(path) == k.dir && filepath.Dir(chosen) != k.dir {
				chosen = path
			}
		}
	}
	return chosen
}

func (k *keyring) isTypedKey(path string) bool {
	if k.typed == nil || path == "" {
		return false
	}
	key, err := encrypted.ReadKey(path)
	return err == nil && key.ID() == k.typed.ID()
}

// movesKey reports whether the setting key is to name a file that init writes for the service: if it has none yet, if
// it names the file that the person has given, or if that is the wrong one of the two keys for the role.
func (k *keyring) movesKey() bool {
	if !k.isConfigured {
		return k.areNew || k.opening != nil
	}
	if k.typed == nil || !slices.ContainsFunc(k.Databases, k.hasKeySetting) {
		return false
	}
	return k.configured == nil || k.configured.isFile(k.typed) || k.configured.CanRecover() != k.hasStandby() ||
		filepath.Dir(k.configured.path) == k.dir
}

// hasKeySetting reports whether a database has the configured key in its setting key, and not only in a URL.
func (k *keyring) hasKeySetting(db *initDatabase) bool {
	return db.configuredKey == k.configuredKeyPath()
}

// serviceKey returns the path of the key that the service needs in its role.
func (k *keyring) serviceKey() string {
	if k.hasStandby() {
		return k.path(encrypted.RecoveryFile)
	}
	return k.path(encrypted.WriterFile)
}

// assignKeys gives the new databases their key, once their role is known.
func (k *keyring) assignKeys() error {
	needsRecovery := k.restore || k.hasStandby()
	if needsRecovery && (k.areNew || k.movesKey() && !k.opening.CanRecover()) {
		return fault.New(fault.Usage, "init: this host must decrypt the backups").
			Remedy("give their recovery.key with --key")
	}
	if k.isConfigured {
		return nil
	}
	for _, db := range k.Databases {
		if db.Key = k.Key; k.movesKey() {
			db.Key = k.serviceKey()
		}
	}
	return nil
}

func (k *keyring) keyChanges() (changes []config.Change) {
	if !k.isConfigured || !k.movesKey() {
		return nil
	}
	for _, db := range k.Databases {
		change := config.Change{Name: "key", Value: k.serviceKey()}
		if db.settings.Settings["key"].Own {
			change.Storage = db.Name
		}
		if k.hasKeySetting(db) && db.configuredKey != change.Value && !slices.Contains(changes, change) {
			changes = append(changes, change)
		}
	}
	return changes
}

// keepKeys writes the key of the service, for its user alone. New keys are durable before anything is encrypted with
// them. After a crash, the next run derives a missing writer.key from recovery.key.
func (k *keyring) keepKeys(ctx context.Context) error {
	if !k.movesKey() {
		return nil
	}
	owner := k.Databases[0].owner.File
	recovery, writer := k.path(encrypted.RecoveryFile), k.path(encrypted.WriterFile)
	if err := k.makeKeyDirectory(ctx, owner); err != nil {
		return err
	}

	var err error
	switch {
	case k.areNew:
		_, err = encrypted.GenerateFor(k.dir, k.purpose())
		k.Written = append(k.Written, recovery, writer)
	case app.IsPresent(k.serviceKey()):
	case k.hasStandby():
		err = durable.WriteSecret(recovery, k.opening.text, owner)
		k.wrote(recovery)
	default:
		err = k.opening.DeriveWriter(k.dir)
		k.wrote(writer)
	}
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "init: keys written")

	for _, path := range []string{writer, recovery} {
		key, err := readKeyIfPresent(path)
		if key != nil && isOnlyRoots(key.file) && app.UIDOf(owner) != 0 { // any other key may have readers
			err = durable.WriteSecret(path, key.text, owner)
		}
		if err != nil {
			return err
		}
		if k.areNew && key != nil {
			k.opening = key
		}
	}
	return nil
}

func isOnlyRoots(key fs.FileInfo) bool {
	return key != nil && app.UIDOf(key) == 0 && key.Mode()&0o044 == 0
}

// makeKeyDirectory creates the directory of the keys, or opens one to the service that root has made for himself.
func (k *keyring) makeKeyDirectory(ctx context.Context, owner fs.FileInfo) error {
	setRights := func(d *os.File) error { return durable.SetRights(d, owner, 0o700) }
	if err := k.makeDirAll(ctx, k.dir, setRights); err != nil {
		return fault.Unwritable(k.dir, err, "run init again")
	}
	d, err := durable.OpenDir(k.dir)
	if err != nil {
		return err
	}
	defer d.Close()
	fi, err := d.Stat()
	if err != nil || app.UIDOf(fi) != 0 || fi.Mode()&0o011 != 0 || app.UIDOf(owner) == 0 {
		return err
	}

	names, err := d.Readdirnames(0)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, encrypted.WriterFile) && !strings.HasPrefix(name, encrypted.RecoveryFile) {
			return fault.New(nil, "init: the service needs %s, in which root keeps %s to himself", k.dir, name).
				Remedy("move root's own files out of that directory, and run init again")
		}
	}
	return setRights(d)
}

// rereadKey reads the key that the configuration names once that is written.
func (k *keyring) rereadKey() (err error) {
	k.areNew = false
	path := k.configuredKeyPath()
	if k.movesKey() && app.IsPresent(k.serviceKey()) {
		path = k.serviceKey()
	}
	if path != "" {
		k.configured, err = readKey(path)
	}
	return err
}

// decrypting returns the key with which init can decrypt the targets, nil if it has none.
func (k *keyring) decrypting() *heldKey {
	left, _ := k.leftRecoveryKey() // giveUpRecoveryKey reports the error
	for _, key := range []*heldKey{k.opening, k.configured, left} {
		if key != nil && key.CanRecover() {
			return key
		}
	}
	return nil
}

// leftRecoveryKey returns the recovery.key beside the configured key, nil if there is none of this site.
func (k *keyring) leftRecoveryKey() (*heldKey, error) {
	path := k.configuredKeyPath()
	if path == "" {
		return nil, nil
	}
	has, err := readKeyIfPresent(path)
	if has == nil {
		return nil, err
	}
	left, err := readKeyIfPresent(recoveryKeyBeside(path))
	if left == nil || !left.CanRecover() || left.ID() != has.ID() {
		return nil, err
	}
	return left, nil
}
