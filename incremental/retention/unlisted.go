package retention

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// checkDats returns the error of a .dat that could not be read: it may list recovery points that no entry has.
// damaged is the error of one that was read, and cannot be used.
func checkDats(ctx context.Context, repo *repository.Repository) (damaged, err error) {
	for _, f := range repo.Files() {
		if f.Kind != history.Full || !repo.Has(repository.DatName(f.Stamp)) || repo.IsAbridged(f.Stamp) {
			continue
		}
		if _, _, err := repo.Dat(ctx, f.Stamp); errors.Is(err, fault.Corrupt) {
			damaged = err
		} else if err != nil {
			return nil, err
		}
	}
	return damaged, nil
}

// findUnlisted sets unlisted. A delta of repozo that is missing from a damaged or truncated .dat is in no chain, but
// can still be recovered. So its chain stays as long as the policy would retain that delta.
func (p *prune) findUnlisted(ctx context.Context) error {
	p.unlisted = make(map[repository.Stamp]string)
	for _, chain := range repository.ByChain(p.past.Increments) {
		if chain[0].Kind != history.Full && !p.isGivenUp(p.lostFull(chain[0]), chain[0]) {
			p.unlisted[p.lostFull(chain[0])] = chain[0].File
		}
	}
	for last, lost := range catalog.Shortened(ctx, p.repo, p.past) { // the lost increment may not have expired
		if from, _ := p.chainsAround(last.Entry.Name.Next()); p.isGivenUp(from, last) {
			continue
		}
		for _, c := range p.chains {
			first := c.Increments[0].Entry // without one, the lost increment may be this full backup
			if first == nil && c.Stamp > last.Stamp || first != nil && first.Name == last.Entry.Data.Chain {
				p.unlisted[c.Stamp] = lost.File
			}
		}
	}
	delete(p.unlisted, "")
	damaged, err := checkDats(ctx, p.repo)
	names := p.repo.Unpublished(ctx, p.chains)
	if p.hidesIncrements = len(p.unlisted) > 0 || damaged != nil && len(names) > 0; err != nil || len(names) == 0 {
		return err
	}
	files := filesIn(p.repo.AllNames())
	kept, full := p.Keep.keepsFiles(files), repository.Stamp("")
	for _, f := range p.repo.Files() {
		if _, isUnlisted := slices.BinarySearch(names, f.File); f.Kind == history.Full {
			full = f.Stamp
		} else if isUnlisted && !isBucket(p.repo.Source()) {
			i, _ := slices.BinarySearchFunc(files, f.Stamp.Time().Unix(), file.compare)
			for ; i < len(files) && files[i].stamp == f.Stamp.Time().Unix(); i++ {
				if kept[len(files)-1-i] != 0 {
					p.unlisted[full] = f.File
				}
			}
		}
	}
	return nil
}

// isGivenUp reports whether files without an entry may go that lie between a stamp and the logged chain after an
// increment: they have expired, or Options.Orphans says so.
func (p *prune) isGivenUp(from repository.Stamp, inc repository.Increment) bool {
	_, to := p.chainsAround(inc.Entry.Name.Next())
	return p.Orphans || from != "" && p.hasExpired(from, to)
}

// lostFull returns the full backup before the first logged increment of a chain, if that has lost its entry. It passes
// for a chain of repozo, although the deltas need it.
func (p *prune) lostFull(first repository.Increment) repository.Stamp {
	var full repository.Increment
	for _, f := range p.repo.Files() {
		if f.Kind == history.Full && f.Stamp < first.Stamp {
			full = f
		}
	}
	if p.past.Mentions(full.File) {
		return ""
	}
	return full.Stamp
}

// addUnlistedDeltas adds to a removal the expired deltas of its full backups that are in no chain and have no entry:
// they follow a gap, or a run that died has removed their lines from the .dat. Without their full backup, repozo would
// append them to another chain.
func (p *prune) addUnlistedDeltas(ctx context.Context, r *removal) {
	if r.empty() || isBucket(r.place) { // see findStale
		return
	}
	names := p.repo.Unpublished(ctx, nil) // also those that a .dat lists
	if len(names) == 0 {
		return
	}
	files, _ := r.files()
	going := make(map[string]bool, len(files))
	for _, file := range files {
		going[file] = true
	}
	var full string
	var deltas []string
	var added repository.Chain
	for _, name := range p.repo.Names() {
		f, isData := repository.ParseFileName(name)
		if isData && f.Kind == history.Delta {
			if _, isUnlisted := slices.BinarySearch(names, name); isUnlisted && !going[name] {
				deltas = append(deltas, name)
			}
			continue
		}
		stamp := repository.StampOf(name)
		if !isData && name != repository.DatName(stamp) { // a .dat also begins a chain whose full backup is lost
			continue
		}
		if len(deltas) > 0 && going[full] && p.hasExpired(repository.StampOf(full), stamp) {
			for _, delta := range deltas {
				r.loose = append(r.loose, p.withIndex(delta)...)
				added.Increments = append(added.Increments, repository.Increment{File: delta})
			}
		}
		full, deltas = name, nil
	}
	sizes, _ := p.repo.SizesWithoutEntry(ctx, []repository.Chain{added}) // they are only reported
	for _, size := range sizes {
		r.bytes += size
	}
}
