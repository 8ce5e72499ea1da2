package setup

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

// refusePlainText refuses to set a master up with a target that would not get its first backup for want of a key.
func refusePlainText(ctx context.Context, s *setup) error {
	for _, db := range s.Databases {
		for _, a := range db.targets {
			reason := app.WhyKeyIsMissed(a)
			if reason == "" || a.DecidesKey() || db.configuredKey != "" || !db.isMaster {
				continue
			}
			if !s.copies.survey(ctx, db, a).HasBackups {
				return app.PlainTextRefusal(a, reason).Remedy("to encrypt, add --encrypt, or give a key with --key\n" +
					"for plain text, add --key none")
			}
		}
	}
	return nil
}

// adviseOnKeys adds the warnings of init about targets that may not accept their key.
func (s *setup) adviseOnKeys() {
	for _, db := range s.Databases {
		for _, a := range db.targets {
			if !a.DecidesKey() && site.IsKey(db.configuredKey) {
				s.warn("the key is for every target; if %s has unencrypted backups and is to stay so, write it "+
					"in %s as %q", a.Name, s.Config, a.WithKeyFirst(site.NoKey))
			}
		}
	}
}
