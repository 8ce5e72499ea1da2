package sftp

import (
	"context"

	"zodbrepl/internal/sys/durable"
)

// KeepPrivate closes the target's directory to all other accounts, unless its mode is shared: see [durable.IsShared].
// Without the setgid bit, files get the group of the login, which on a NAS is often that of all users. It is no error
// if the server refuses.
func KeepPrivate(ctx context.Context, t *Target) error {
	err := t.withSession(ctx, func(ctx context.Context, s *session) error {
		dir, err := s.stat(ctx, t.remote.Path)
		if err != nil || dir.Mode()&0o077 == 0 || durable.IsShared(dir.Mode()) {
			return err
		}
		return unlessRefused(s.ask(ctx, func() error { return s.client.Chmod(t.remote.Path, dir.Mode()&^0o077) }))
	})
	return t.explain(ctx, err)
}
