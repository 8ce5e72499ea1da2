package verification

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// verifyRepository adds the repository and the blob directory to a pass.
func (v *verifier) verifyRepository(ctx context.Context, p *pass, maxTime time.Duration) {
	tell, done := v.Progress("verify")
	defer done()
	o := verify.Options{Quick: v.Quick, Jobs: v.Jobs, MaxTime: maxTime, Local: backend.Dir(v.DB.Repository.Local()),
		Progress: tell, Record: true, Each: v.Each, Damaged: v.damaged.Add, Log: v.Log}
	o.Blobs = site.Absolute(cmp.Or(v.Blobs, v.parts.Blobs)) // a next step is typed in another directory
	o.StandbyData, o.StandbyEntry = standbyOfBlobs(ctx, o.Blobs, cmp.Or(p.data.path, v.DB.Configured.Data), v.source)
	o.Faulty = func(name string) { p.faulty = append(p.faulty, name) }
	if v.FindsBlocked {
		p.blocked = map[string]bool{}
		o.Blocked = func(problem string) { p.blocked[problem] = true }
	}
	if v.Blobs == "" {
		o.Live = &p.blobs
	}

	if v.parts.followed != nil {
		v.verifyFollowed(ctx, o, p)
	} else {
		p.result, p.err = verify.Repository(ctx, v.source, o)
	}
	v.settle(ctx, *p)
}

// examination returns the record of this run, from which check learns that it has ended without a result.
func (v *verifier) examination() examination.Examination {
	if v.IsOnlyData() {
		return examination.OfData(v.DB, finding.UnfinishedComparison, finding.Broad, v.Data)
	}

	e := examination.OfRepository(v.DB, finding.UnfinishedVerify, finding.Thorough, v.source)
	if backend.RequireUnsealed(v.source) != nil {
		e.Depth = finding.Recent
	} else if v.Quick {
		e.Depth = finding.Broad
	}
	return e
}

// settle records whether a pass has come to a result for the repository.
func (v *verifier) settle(ctx context.Context, p pass) {
	err := p.err
	if !errors.Is(p.blobs.Unread, os.ErrNotExist) { // check knows whether a blob directory must exist
		err = cmp.Or(err, p.blobs.Unread)
	}

	isOfBlobs := len(p.result.Chains) > 0 && (v.Blobs != "" || p.blobs.Damage != nil)
	if err == nil && (!p.result.Partial || p.followed.IsPartial()) { // a round of a followed copy may take months
		v.examination().Finished(ctx, v.Log)
	} else if !isOfBlobs || !fault.IsUnusable(err) { // damage in a blob directory is a result
		v.examination().Failed(ctx, v.Log, err)
	}
}

// standbyOfBlobs returns the Data.fs on this host whose watch has filled the blob directory dir, and the entry that it
// has applied unless it was promoted since. It is the configured one, which may be "", or one that the repository
// names. data is "" if there is none.
func standbyOfBlobs(ctx context.Context, dir, configured string, repo backend.Source) (data string,
	applied history.Name) {
	given, err := os.Stat(dir)
	if err != nil {
		return "", applied
	}
	paths := []string{configured}
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, repo) // verify reports a repository that cannot be read
	for _, s := range statuses {
		paths = append(paths, s.Data)
	}
	for _, e := range repository.ReadLog(repo).Sight(ctx, history.Line{}, history.Hint{}).Epochs {
		paths = append(paths, e.Path)
	}
	for _, path := range paths {
		st, ok, err := node.ReadState(ctx, path)
		if path == "" || !ok || err != nil || st.Blobs == nil {
			continue
		}
		if filled, err := os.Stat(st.Blobs.Directory); err != nil || !os.SameFile(given, filled) {
			continue
		}
		if st.Role == node.Standby && st.Blobs.Whole {
			applied = st.Applied.Entry.Name
		}
		return path, applied
	}
	return "", applied
}
