package audit

import (
	"context"
	"fmt"
	"strings"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
)

// memos keep the needs of old chains, so that a round does not read a long log again. Each is named by the hash of the
// chain's last entry, so it cannot be outdated. One that is lost or damaged costs time.
type memos struct {
	auditstate.Of
	isOff bool
	// hasRecent: they also keep the chains that have ended and are not abridged. A target outlives the repository's
	// files, from which those would be read.
	hasRecent bool
	used      map[string]bool
}

// memos returns those of a survey. A local copy is read again for a verification, and if damage is suspected.
func (ex *examiner) memos() memos {
	isOff := ex.Dir != "" && (ex.depth == auditstate.Intact || ex.isSuspected)
	return memos{Of: ex.of, isOff: isOff, hasRecent: !ex.IsOwn, used: map[string]bool{}}
}

const memoExt = "chain-"

func (m memos) name(ctx context.Context, last history.Ref) string {
	name := m.File(ctx, fmt.Sprintf("%s%x", memoExt, last.SHA256[:16]))
	m.used[name] = true
	return name
}

func (m memos) read(ctx context.Context, last history.Ref) (p part, ok bool) {
	name := m.name(ctx, last)
	ok = !m.isOff && auditstate.Load(ctx, m.Repository, name, &p) == nil
	return p, ok
}

func (m memos) write(ctx context.Context, last history.Ref, p part) (isStored bool) {
	return !m.isOff && auditstate.Save(ctx, m.Repository, m.name(ctx, last), p) == nil
}

// sweep removes those of the chains that are gone.
func (m memos) sweep(ctx context.Context) {
	entries, _ := m.Repository.List(ctx, auditstate.Dir)
	prefix := m.File(ctx, memoExt)
	for _, e := range entries {
		if name := auditstate.Dir + "/" + e.Name(); strings.HasPrefix(name, prefix) && !m.used[name] {
			_ = m.Repository.Remove(ctx, name)
		}
	}
}
