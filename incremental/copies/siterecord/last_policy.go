package siterecord

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
)

// LastPolicy returns the policy of the target with a name, as of this host's last record there, or the zero value. It
// reads only the repository, so it needs neither the target nor the configuration.
func LastPolicy(ctx context.Context, repo backend.Dir, name string) retention.Keep {
	k, _ := lastWritten(ctx, repo, name).retained().parse() // decode has checked them
	return k
}
