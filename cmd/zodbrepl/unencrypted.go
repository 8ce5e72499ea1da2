package main

import (
	"log/slog"
	"os"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/straykey"
)

// warnOfPlainText returns the transport.ShipOptions.BeforePlain for some targets.
func (c *common) warnOfPlainText(targets ...site.Address) func(string, *slog.Logger) {
	return func(where string, log *slog.Logger) {
		a := targets[slices.Index(site.Texts(targets), where)]
		if reason := whyKeyIsMissed(a); reason != "" && !c.db.IsPlainByChoice(a) {
			log.Warn("the backups in this target are not encrypted", "target", where, "reason", reason, "next",
				"to encrypt, ship to a new, empty target with --key FILE; "+
					"if plain text is intended, key=none in the URL omits this warning")
		}
	}
}

// whyKeyIsMissed returns why a target without a key may have been meant to have one, "" if nothing suggests that.
func whyKeyIsMissed(target site.Address) string {
	if straykey.In(target.String()) {
		return straykey.Reason
	}
	variable := setting{name: "key"}.variableName()
	for name, meant := range misspellings {
		if strings.TrimSuffix(meant, fileSuffix) == variable || namesKey(name) {
			return noSuchVariable(name, meant)
		}
	}
	for _, name := range []string{variable, variable + fileSuffix} {
		if value, isSet := os.LookupEnv(name); isSet && value == "" {
			return "the environment variable " + name + " is empty"
		}
	}
	if target.IsBucket {
		return "no key was given, or a shell has cut an unquoted URL at &"
	}
	return ""
}

// adviseOnKeys adds the warnings of init about targets that get no key, or that may not accept theirs.
func (s *setup) adviseOnKeys(hasFailed bool) {
	for _, db := range s.Databases {
		key := db.configuredKey
		for _, a := range db.targets {
			switch {
			case a.DecidesKey():
			case key == "" && straykey.In(a.String()):
				s.warn("%s will not be encrypted: %s; write ?key=FILE after the name, in targets and from of %s",
					a.Name, straykey.Reason, s.Config)
			case key == "" && whyKeyIsMissed(a) != "":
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
