package main

import (
	"cmp"
	"context"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/text/plain"
)

// recoverJob connects the recovery of one database to its command line and its console. It implements recovery.Copies.
type recoverJob struct {
	*recoverOptions
	out *ui.Console
}

// options returns those of package recovery.
func (j *recoverJob) options() recovery.Options {
	o := recovery.Options{DB: j.DB, Copies: j, Output: j.output, Blobs: j.Blobs, BlobOptions: j.BlobOptions,
		Deep: j.deep, Discard: j.discard, Unverified: j.unverified, DryRun: j.DryRun, Jobs: j.Jobs,
		QueueSize: j.QueueSize, IsRateLimited: j.LimitRate.Given, Log: j.out.Logger(),
		Progress: j.progress, OnRecovered: j.announceComparison}
	if j.IsRepositoryTyped {
		o.Only = j.Repository
	}
	if j.stdout {
		o.Stdout = j.out.Stdout
	}
	return o
}

// Search implements recovery.Copies.
func (j *recoverJob) Search(ctx context.Context, q recovery.Query,
	read func(backend.Place, catalog.Moment) error) error {
	defer j.ReadOnce("")()
	j.Repository = cmp.Or(q.Only, j.DB.Repository.String())
	j.IsRepositoryTyped = q.Only != ""
	j.HasOneAttempt = q.HasOneAttempt
	return copysearch.WithValue(ctx, &j.Common, q.At, j.out, read)
}

// RecordDamage implements recovery.Copies.
func (j *recoverJob) RecordDamage(ctx context.Context, damage error) {
	app.RecordDamage(ctx, &j.Common, j.out.Logger(), damage)
}

func (j *recoverJob) progress() (data backend.Progress, blobs func(done, total, bytes int64), end func()) {
	return j.out.SiteProgress("recover")
}

// announceComparison tells a person who waits for a recovery that the site need not wait for the rest.
func (j *recoverJob) announceComparison(data string) {
	if ui.IsTerminal(j.out.Stderr) && !j.out.JSON {
		plain.Fprintf(j.out.Stderr, "%s is recovered, and ZEO may start now; verifying the blobs that were in place\n",
			data)
	}
}
