package verification

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// limitFollowed determines whether the repository is a followed bucket or SFTP target that exceeds --max-download.
func (v *verifier) limitFollowed(ctx context.Context) {
	data := v.DB.Configured.Data
	if !v.isOfSite() || data == "" {
		return
	}
	if v.DB.Repository.Dir != "" {
		if v.parts.standby == "" {
			auditstate.ForgetFollowed(ctx, data, "")
		}
		return
	}

	auditstate.ForgetFollowed(ctx, data, v.source.String())
	followed := &audit.Followed{Data: data, Place: v.source, Log: v.Log}
	isRefused := !v.Quick && backend.RequireUnsealed(v.source) != nil // by verify.Repository
	if v.MaxDownload > 0 && !isRefused && !followed.Fits(ctx, v.MaxDownload) {
		v.parts.followed = followed
	}
}

// verifyFollowed stands for verify.Repository. It compares the whole blob directory, and continues the round that
// reads the followed copy.
func (v *verifier) verifyFollowed(ctx context.Context, o verify.Options, p *pass) {
	p.result, p.err = verify.BlobDirectory(ctx, v.parts.followed.Metered(), o)
	if !p.result.Partial || ctx.Err() != nil { // the log cannot be read
		return
	}

	res := v.parts.followed.Read(ctx, audit.Budget{Bytes: v.MaxDownload, Progress: o.Progress})
	p.followed = followedLine(v.DB.Repository.Name, res)
	if errors.Is(res.Failure, fault.Busy) || errors.Is(res.Failure, audit.ErrNoRecords) {
		res.Failure = nil // as for a target, the line reports it
	}
	if err := cmp.Or(res.Damage, res.Failure); err != nil {
		p.err = cmp.Or(res.Damage, p.err, res.Failure) // damage determines the exit code
		p.result.OK = false
		p.result.Problems = append(p.result.Problems, fault.Line(err))
	}
}

// followedLine returns the line of a followed copy. It is never good: no single run has read all of it.
func followedLine(name string, res audit.Result) CopyCheck {
	line := CopyCheck{name, "repository", checkPartial, readNote(res) + "; " + nextRun}
	if res.IsComplete {
		line.Note = readNote(res) + "; the next run begins a new round"
	}
	return line.withFaults(res)
}
