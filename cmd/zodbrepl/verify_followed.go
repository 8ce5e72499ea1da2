package main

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

// limitFollowed determines whether the source is a followed bucket or SFTP target that exceeds --max-download.
func (s *siteCheck) limitFollowed(ctx context.Context, source backend.Place) {
	if s.o == nil || s.o.DB.Configured.Data == "" {
		return
	}
	data := s.o.DB.Configured.Data
	if s.o.DB.Repository.Dir != "" {
		if s.standby == "" {
			auditstate.ForgetFollowed(ctx, data, "")
		}
		return
	}

	auditstate.ForgetFollowed(ctx, data, source.String())
	followed := &audit.Followed{Data: data, Place: source, Log: s.out.Logger()}
	isRefused := !s.o.quick && backend.RequireUnsealed(source) != nil // by verify.Repository
	if s.budget.Bytes > 0 && !isRefused && !followed.Fits(ctx, s.budget.Bytes) {
		s.followed = followed
	}
}

// verifyFollowed stands for verify.Repository. It compares the whole blob directory, and continues the round that
// reads the followed copy.
func (s *siteCheck) verifyFollowed(ctx context.Context, v verify.Options, c *ownCheck) {
	c.Result, c.repository = verify.BlobDirectory(ctx, s.followed.Metered(), v)
	if !c.Partial || ctx.Err() != nil { // the log cannot be read
		return
	}

	b := s.budget
	b.Progress = v.Progress
	res := s.followed.Read(ctx, b)
	c.followed = followedLine(s.o.DB.Repository.Name, res)
	if errors.Is(res.Failure, fault.Busy) || errors.Is(res.Failure, audit.ErrNoRecords) {
		res.Failure = nil // as for a target, the line reports it
	}
	if err := cmp.Or(res.Damage, res.Failure); err != nil {
		c.repository = cmp.Or(res.Damage, c.repository, res.Failure) // damage determines the exit code
		c.OK = false
		c.Problems = append(c.Problems, fault.Line(err))
	}
}

// followedLine returns the line of a followed copy. It is never good: no single run has read all of it.
func followedLine(name string, res audit.Result) copyCheck {
	line := copyCheck{name, "repository", checkPartial, readNote(res) + "; " + nextRun}
	if res.IsComplete {
		line.Note = readNote(res) + "; the next run begins a new round"
	}
	return line.withFaults(res)
}
