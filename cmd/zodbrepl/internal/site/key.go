package site

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/internal/fault"
)

// keyed gives an address the key that the settings have in their URL of it, if they have one there, or else another.
func (s Settings) keyed(a Address, otherwise string) Address {
	known := s.deciding(a)
	// A standby may read with the setting's recovery.key what it would ship with the URL's writer.key.
	prefersOther := s.followsWithoutKey(a) && known.Key != "" && IsKey(otherwise)
	if known.DecidesKey() && !prefersOther {
		return a.WithKey(known.Key)
	}
	return a.WithKey(otherwise)
}

// deciding returns the URL in from or in targets that has the option key for an address, or else the address itself.
func (s Settings) deciding(a Address) Address {
	all := append([]Address{s.From}, s.Targets...)
	if i := slices.IndexFunc(all, func(b Address) bool { return a.Is(b) && b.DecidesKey() }); i >= 0 {
		return all[i]
	}
	return a
}

func (s Settings) followsWithoutKey(a Address) bool { return s.From.Is(a) && !s.From.DecidesKey() }

func (s Settings) names(a Address) bool { return slices.ContainsFunc(s.Addresses(), a.Is) }

func (s Settings) hasKeyInURL() bool {
	return slices.ContainsFunc(s.Addresses(), func(a Address) bool { return a.Key != "" })
}

// keyFor returns the key for an address whose URL has none. A recovery.key that was typed for a site with plain and
// encrypted targets is meant for the latter.
func (d Database) keyFor(s Settings, a Address) string {
	if d.of.Use.Has(Repairs) && d.of.Selected == nil {
		if owner := d.Owner(); owner.Configured.Targets != nil {
			s = owner.Configured
			s.Targets, _ = owner.configuredTargets() // it resolves without an error, as its database is selected
		}
	}
	isMixed := s.hasKeyInURL() && !IsKey(cmp.Or(d.Site.EnvironmentKey, s.Key))
	if d.of.Use.Has(Decrypts) && d.of.IsKeyTyped && isMixed && s.names(a) && s.keyed(a, "").Key == "" {
		return ""
	}
	return d.Key
}

// rekeyed returns an address with the key of the command line in place of its own. One without a key stays plain: a
// hint or a state remembers the key of an encrypted one.
func (d Database) rekeyed(a Address) Address {
	if d.of.IsKeyTyped && IsKey(d.Key) && a.Key != "" {
		return a.WithoutKey().WithKey(d.Key)
	}
	return a
}

// EncryptedTargets returns the targets to which a key of the command line applies, with that key.
func (d Database) EncryptedTargets(ctx context.Context) (encrypted []Address) {
	targets, _ := d.Owner().Copies(ctx, Target|Remembered) // backup and check report the error
	for _, a := range targets.Addresses() {
		if a.Key != "" {
			encrypted = append(encrypted, d.rekeyed(a))
		}
	}
	return encrypted
}

// IsPlainBesideEncrypted reports whether the configuration has a key for another database, and none for this one.
func (d Database) IsPlainBesideEncrypted() bool {
	all, _ := d.Site.Databases() // what cannot be read has no key
	return !d.Configured.hasKey() && slices.ContainsFunc(all, Settings.hasKey)
}

func (s Settings) hasKey() bool { return IsKey(s.Key) || s.hasKeyInURL() }

// AsConfigured undoes a recovery.key of the command line for a configured target of an encrypting site. That key is
// then meant for reading, and the target is written as the backups write it.
func (d Database) AsConfigured(a Address) Address {
	s, bare := d.Configured, a.WithoutKey()
	key := cmp.Or(d.Site.EnvironmentKey, s.Key)
	isTyped := d.of.IsKeyTyped && IsKey(d.Key) && a.Key == bare.WithKey(d.Key).Key
	if !isTyped || a.IsSealed() || !s.names(a) || !IsKey(key) && !s.hasKeyInURL() {
		return a
	}
	configured := s.keyed(bare.Among(s.Targets...), key)
	if d.of.AreTargetsTyped { // it keeps its other options
		return bare.WithKey(configured.Key)
	}
	return configured
}

// AsSource returns a repository that the command reads, with its key.
func (d Database) AsSource(a Address) Address {
	if a.Name == "" || IsKey(d.Key) && d.isOwn(a) {
		return a
	}
	if d.of.Selected != nil || d.Key != "" {
		return d.rekeyed(d.Configured.keyed(a, d.keyFor(d.Configured, a)))
	}
	// A path on the command line gets the key that the configuration has for it. Without a key, a plain forgery in
	// place of an encrypted target would be read.
	all, _ := d.Site.Databases()
	for _, s := range all {
		if s.names(a) && s.keyed(a, s.Key) != a && !d.isOwn(a) {
			return s.keyed(a, s.Key)
		}
	}
	return a
}

// isOwn reports whether the configuration or the environment has a directory as the repository of a master. Its
// content must not decide: whoever can write to an encrypted directory could make it look like a plain one.
func (d Database) isOwn(a Address) bool {
	if a.Local() == "" {
		return false
	}
	// If the file cannot be read or a disk does not answer, the key applies, and a plain repository refuses it.
	all, _ := d.Site.Databases()
	return slices.ContainsFunc(all, func(s Settings) bool {
		if s.Data == "" && len(s.Targets) == 0 {
			return false
		}
		isSame, _ := comparePaths(s.Repository.Local(), a.Local())
		return isSame
	})
}

// ownByUse returns the repository that the command line itself shows to be the master's own, if any.
func (d Database) ownByUse() Address {
	switch use := d.of.Use; {
	case use.Has(Ships | Promotes):
		return d.Repository
	case use.Has(Observes) && (d.Data != "" || len(d.Targets) > 0):
		return Parse(d.Repository.Local())
	case use.Has(Repairs) && IsKey(d.Key) && cmp.Or(d.Repository.Key, d.From.Key) != "":
		// The key is for the one whose URL has a key.
		return Parse(cmp.Or(d.Repository.Local(), d.From.Local()))
	}
	return Address{}
}

// AsTargets returns targets that the command ships to, with their keys. If a slow disk hides whether the configuration
// has a key for one, it returns the targets and an error of the kind fault.Unreachable.
func (d Database) AsTargets(targets ...Address) (_ []Address, unknown error) {
	targets = slices.Clone(targets)
	for i, a := range targets {
		if d.of.AreTargetsTyped && (d.of.IsKeyTyped && IsKey(d.Key) || a.DecidesKey()) {
			targets[i] = a.WithKey(d.Key)
			continue
		}
		s, err := d.shippedTo(a)
		key := cmp.Or(d.keyFor(s, a), s.Key)
		if d.of.AreTargetsTyped && key == "" && s.hasKeyInURL() && !s.names(a) {
			return nil, unknownKey(errors.New("the database has keys only in the URLs of other targets"))
		}
		targets[i] = d.rekeyed(s.keyed(a, key))
		if err != nil && targets[i].Key == "" {
			unknown = unknownKey(err)
		}
	}
	return targets, unknown
}

// IsPlainByChoice reports whether none was given as the key of a target without one: in its URL, as an option, or by a
// database that has this target or the repository.
func (d Database) IsPlainByChoice(target Address) bool {
	if target.DecidesKey() || d.Key == NoKey {
		return true
	}
	all, _ := d.Site.Databases() // what cannot be read has chosen nothing
	return slices.ContainsFunc(all, func(s Settings) bool {
		known := s.deciding(target)
		return known.DecidesKey() && known.Key == "" || s.Key == NoKey && (s.names(target) || s.names(d.Repository))
	})
}

// shippedTo returns the database whose backups the command ships to a target. Its encryption applies also if it is not
// selected: what was once sent in plain text cannot be taken back. It returns an error if it finds none, and a disk of
// an encrypted database has not answered.
func (d Database) shippedTo(target Address) (found Settings, unknown error) {
	if d.of.Selected != nil {
		return d.Configured, nil
	}
	all, _ := d.Site.Databases() // RefuseUnknownKeys reports the error
	for _, s := range all {
		switch {
		case !s.hasKey():
		case s.names(target):
			return s, nil
		case IsSamePath(s.Data, d.Data):
			found = s
		default:
			has, err := d.Repository.hasAlias(s.Addresses())
			if has {
				found = s
			}
			unknown = cmp.Or(unknown, err)
		}
	}
	if found.hasKey() {
		return found, nil
	}
	return found, unknown
}

// RefuseUnknownKeys returns an error if the configuration may have a key that the targets did not get: the file cannot
// be read, or a disk has not answered.
func (d Database) RefuseUnknownKeys() error {
	if _, err := d.Site.Databases(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return unknownKey(err)
	}
	return d.unknownKeys
}

func unknownKey(why error) error {
	return fault.New(fault.Usage, "it is not known whether the targets are to be encrypted").Because(why).
		Keeping("nothing was sent").Remedy("give --key FILE or --key none, or change the configuration")
}
