package app

import (
	"log/slog"
	"os"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport/encrypted"
)

// WarnOfPlainText returns the transport.ShipOptions.BeforePlain for some targets.
func (c *Common) WarnOfPlainText(targets ...site.Address) func(string, *slog.Logger) {
	return func(where string, log *slog.Logger) {
		a := targets[slices.Index(site.Texts(targets), where)]
		if reason := WhyKeyIsMissed(a); reason != "" && !c.DB.IsPlainByChoice(a) {
			log.Warn("the backups in this target are not encrypted", "target", where, "reason", reason, "next",
				"to encrypt, ship to a new, empty target with --key FILE; "+
					"if plain text is intended, key=none in the URL omits this warning")
		}
	}
}

// WhyKeyIsMissed returns why a target without a key may have been meant to have one, "" if nothing suggests that.
func WhyKeyIsMissed(target site.Address) string {
	if encrypted.HasStrayKey(target.String()) {
		return encrypted.StrayReason
	}
	variable := Setting{Name: "key"}.variableName()
	for name, meant := range misspellings {
		if strings.TrimSuffix(meant, FileSuffix) == variable || namesKey(name) {
			return noSuchVariable(name, meant)
		}
	}
	for _, name := range []string{variable, variable + FileSuffix} {
		if value, isSet := os.LookupEnv(name); isSet && value == "" {
			return "the environment variable " + name + " is empty"
		}
	}
	if target.IsBucket {
		return "no key was given, or a shell has cut an unquoted URL at &"
	}
	return ""
}
