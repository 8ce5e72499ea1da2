package app

import (
	"os"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/encrypted"
)

// RefusePlainText returns the transport.ShipOptions.RefusePlain for some targets.
func (c *Common) RefusePlainText(targets ...site.Address) func(string) error {
	return func(where string) error {
		a := targets[slices.Index(site.Texts(targets), where)]
		if c.DB.IsPlainByChoice(a) {
			return nil
		}
		if err := c.DB.RefuseUnknownKeys(); err != nil {
			return err
		}
		if reason := WhyKeyIsMissed(a); reason != "" {
			return PlainTextRefusal(a, reason).Keeping("nothing was sent").
				Remedy("to encrypt, give a writer.key with --key or the setting key\n"+
					"for plain text, write the target as %s", fault.Quote(a.WithKeyFirst(site.NoKey)))
		}
		return nil
	}
}

// PlainTextRefusal returns the error for a new target that has no key, for the reason of WhyKeyIsMissed.
func PlainTextRefusal(target site.Address, reason string) *fault.Error {
	return fault.New(fault.Usage, "%s would get the database in plain text: %s", target.Name, fault.Text(reason))
}

// WhyKeyIsMissed returns why a target without a key may have been meant to have one, "" if nothing suggests that.
func WhyKeyIsMissed(target site.Address) string {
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
	if encrypted.HasStrayKey(target.String()) {
		return encrypted.StrayReason
	}
	if target.IsBucket {
		return "no key was given, or a shell has cut an unquoted URL at &"
	}
	return ""
}
