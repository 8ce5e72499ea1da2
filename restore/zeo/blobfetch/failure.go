package blobfetch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// failure is the reason why one copy has not given a blob. source is nil for a copy that could not be opened.
type failure struct {
	source backend.Source
	err    error
}

// explain returns the error for a blob that no copy has given. The first failure is that of the repository.
func (f *Fetcher) explain(ctx context.Context, id blob.ID, failures []failure) error {
	isMissing, own := f.cause(ctx, id, failures[0].err)
	wasBackedUp := !errors.Is(own, errNotBackedUp)
	texts := []string{own.Error()}
	for _, other := range failures[1:] {
		if other.err == errAbsent {
			texts = append(texts, fmt.Sprintf("%s does not have it", other.source))
			continue
		}
		f.report(ctx, other.err)
		texts = append(texts, "another copy cannot give it: "+other.err.Error())
		isMissing = isMissing && !wasBackedUp
	}

	var kind error // the causes are text, because fs.ErrNotExist may be about any file
	if isMissing {
		kind = fs.ErrNotExist
	}
	return fault.New(kind, "%s", strings.Join(texts, "; ")).Remedy("%s", fault.Advice(own))
}

// warnOfReplacement logs that another copy has given a blob, if there are failures.
func (f *Fetcher) warnOfReplacement(ctx context.Context, id blob.ID, used backend.Source, failures []failure) {
	if len(failures) == 0 {
		return
	}
	_, own := f.cause(ctx, id, failures[0].err)
	for _, other := range failures[1:] {
		f.report(ctx, other.err)
	}
	f.options.Log.Warn("the repository cannot give a blob: using another copy", "repository", f.source, "target", used,
		"err", own)
}

// errNotBackedUp is a kind of the error for a blob whose content no list describes.
var errNotBackedUp = errors.New("not backed up")

// cause returns whether the repository is known not to have a blob, and why it has not given it. It reports damage.
func (f *Fetcher) cause(ctx context.Context, id blob.ID, err error) (isMissing bool, _ error) {
	if _, damage := backend.DamageIn(err); damage != nil {
		f.report(ctx, err)
		return false, err
	}
	if err != errAbsent {
		return false, fault.New(nil, "cannot read the %s from %s", id, f.source).Because(err)
	}

	listed, err := f.describeAbsent(ctx, id)
	pruned := f.view.Load().pruned
	switch {
	case err != nil:
		return false, fault.New(nil, "it is not known whether %s has the %s", f.source, id).Because(err)
	case listed.State == unreadable:
		return true, fault.New(nil, "%s does not have the %s, and its blob list is damaged or missing", f.source, id)
	case listed.State == unlisted && pruned != nil:
		return true, fault.New(nil, "the %s is gone", id).Because(pruned)
	case listed.State != blob.Stored:
		return true, notBackedUp(f.source, listed)
	}

	lost := backend.LostBlob(f.source, id, fs.ErrNotExist)
	f.report(ctx, lost)
	return true, lost
}

// unlisted is the state of a blob that is in no list that was read.
const unlisted blob.State = "unlisted"

func notBackedUp(source backend.Source, b blob.Blob) error {
	e := fault.New(errNotBackedUp, "%s does not have the %s", source, b.ID)
	switch b.State {
	case blob.Packed:
		return e.Because(repository.ErrPackedAway)
	case blob.Missing:
		return e.Because(repository.ErrGivenUp)
	case blob.Elsewhere:
		return e.Because(errors.New("no backup with --blobs has copied it there"))
	}
	return e.Because(errors.New("it was not backed up, or prune has removed its chain"))
}

// report passes damage to Options.Damaged, unless it has got the same error before.
func (f *Fetcher) report(ctx context.Context, err error) {
	if _, damage := backend.DamageIn(err); damage == nil || f.options.Damaged == nil {
		return
	}
	if _, isKnown := f.reported.LoadOrStore(err.Error(), true); !isKnown {
		f.options.Damaged(ctx, err)
	}
}
