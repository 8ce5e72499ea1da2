package setup

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport/encrypted"
)

// adviseOnKeys adds the warnings of init about targets that get no key, or that may not accept theirs.
func (s *setup) adviseOnKeys(hasFailed bool) {
	for _, db := range s.Databases {
		key := db.configuredKey
		for _, a := range db.targets {
			switch {
			case a.DecidesKey():
			case key == "" && encrypted.HasStrayKey(a.String()):
				s.warn("%s will not be encrypted: %s; write ?key=FILE after the name, in targets and from of %s",
					a.Name, encrypted.StrayReason, s.Config)
			case key == "" && app.WhyKeyIsMissed(a) != "" && (s.start || s.copies.surveys[a.Name].HasBackups):
				s.warn("%s is not encrypted; only a new, empty target can be, with --encrypt", a.Name)
			case key == "" && app.WhyKeyIsMissed(a) != "":
				s.warn("%s will not be encrypted; to encrypt only this target, run zodbrepl keygen, and before the "+
					"first backup write it in %s as %q; for plain text, write key=none there", a.Name, s.Config,
					a.WithKeyFirst("/etc/zodbrepl/writer.key"))
			case site.IsKey(key) && hasFailed:
				s.warn("the key is for every target; if %s has unencrypted backups and is to stay so, write it "+
					"in %s as %q", a.Name, s.Config, a.WithKeyFirst(site.NoKey))
			}
		}
	}
}
