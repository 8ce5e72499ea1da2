package integrity

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/scrub"
)

// AlwaysMissing returns a test for those of some missing objects that the oldest full backup of a repository refers
// to and does not have.
func AlwaysMissing(ctx context.Context, src backend.Source, missing *filestorage.Index) (func(filestorage.OID) bool,
	error) {
	chains, _, err := scrub.Chains(ctx, src)
	if err != nil {
		return nil, err
	}
	var referred, exists filestorage.Index // sets
	var parser objects.Parser
	for _, chain := range chains[:min(1, len(chains))] {
		check := filestorage.NewChecker(chain[0].File, chain[0].Start)
		objects.Gather(check, func(filestorage.Record) bool { return true },
			func(r filestorage.Record, data []byte, _ error) error {
				if _, ok := missing.Get(r.OID); ok {
					exists.Set(r.OID, int64(r.DataLen+r.Back))
				}
				_, _ = parser.Parse(data, func(to objects.Reference) { // an unreadable record refers to nothing more
					if _, ok := missing.Get(to.OID); ok && !to.Weak && to.Database == nil {
						referred.Set(to.OID, 0)
					}
				})
				return nil
			})
		if err := chain[0].Copy(ctx, src, check, 0); err != nil {
			return nil, err
		}
	}
	return func(oid filestorage.OID) bool {
		_, isReferred := referred.Get(oid)
		size, _ := exists.Get(oid)
		return isReferred && size == 0
	}, nil
}
