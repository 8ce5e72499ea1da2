package incremental

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// sameMagic reports whether Data.fs begins as the newest chain does, and if not, why not. The conversion from Python 2
// rewrites these bytes in place, and no end hash covers them. The hint saves reading the full.
func (b *backup) sameMagic(ctx context.Context) (same bool, why string, err error) {
	if chain := b.last.Entry.Data.Chain; b.hint.Magic.Chain != chain {
		magic, err := repository.MagicOf(ctx, b.Repository, *b.last.Entry)
		if errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap) {
			return false, fmt.Sprintf("the chain is broken: %s", err), nil
		} else if err != nil {
			return false, "", err
		}
		b.hint.Magic = hints.ChainMagic{Chain: chain, Magic: magic, Good: b.inherited}
	}
	if stored := b.hint.Magic.Magic; stored != b.magic {
		why = fmt.Sprintf("Data.fs begins with %s, and the chain with %s: it was converted", b.magic, stored)
	}
	return why == "", why, nil
}
