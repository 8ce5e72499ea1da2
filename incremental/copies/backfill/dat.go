package backfill

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// datWriter extends the .dat of one chain. Where repozo cannot read the target, only a chain without entries has one.
type datWriter struct {
	target backend.Place
	chain  repository.Stamp

	text      []byte // the lines of the increments that the target has
	listed    int64  // the position at which the stored file ended when the run began
	isWritten bool   // the stored file is text
}

// openDat begins after the increments that the target has.
func openDat(ctx context.Context, target backend.Place, chain repository.Stamp, had []item) (*datWriter, error) {
	d := &datWriter{target: target, chain: chain}
	for _, it := range had {
		if !it.Empty() {
			d.text = append(d.text, it.DatLine().String()...)
		}
	}
	lines, err := repository.ReadDat(ctx, target, chain)
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return nil, err
	}
	if err == nil && len(lines) > 0 {
		d.listed = lines[len(lines)-1].End
	}
	return d, nil
}

func (d *datWriter) add(ctx context.Context, inc repository.Increment) error {
	isForRepozo := heal.HasDats(d.target)
	if inc.Empty() || !isForRepozo && inc.Entry != nil {
		return nil
	}
	at := len(d.text)
	d.text = append(d.text, inc.DatLine().String()...)

	name := repository.DatName(d.chain)
	switch {
	case inc.End < d.listed: // its later lines must stay
		return nil
	case d.isWritten && isForRepozo:
		return d.target.Extend(ctx, name, int64(at), d.text[at:])
	}
	d.isWritten = true
	return backend.WriteFile(ctx, d.target, name, d.text)
}
