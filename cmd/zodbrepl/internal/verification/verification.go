package verification

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/damaged"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/scrub"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/integrity/crossref"
	"zodbrepl/transport"
)

// Options describe one verification.
type Options struct {
	DB site.Database
	// Data is a Data.fs to compare with the repository; "": the configured one, if there is one.
	Data string
	// Blobs is a blob directory that must have the blobs of the newest chain; "": the configured one is examined.
	Blobs string
	// IsDataTyped and IsRepositoryTyped: the command line has that path, so the rest of the site is left out.
	IsDataTyped, IsRepositoryTyped bool

	Quick       bool          // see verify.Options
	Jobs        int           // 0: one for each core
	MaxTime     time.Duration // 0: no limit
	MaxDownload int64         // the bytes to read from each bucket or SFTP target; 0: no limit

	Connect transport.Options // for the targets
	// OpenBriefly opens the copy that a standby follows, with a short timeout; nil: with Connect.
	OpenBriefly site.Opener
	// References checks the references between the configured databases; nil: they are not checked.
	References *References
	// CheckKey is called if no copy has a fault. Its error fails the verification. It may be nil.
	CheckKey func(context.Context) error

	// Each gets the increments of each chain, see verify.Options. After a healing it begins again with chain 0.
	Each func(chain int, increments []verify.IncrementResult)
	// FindsBlocked asks for Result.Blocked.
	FindsBlocked bool

	Log *slog.Logger
	// Progress is called before each long step, and returns the functions that follow it; nil: nothing is shown.
	Progress func(step string) (tell backend.Progress, done func())
	// PathProgress follows the search for the paths of damaged objects; nil: there is no search.
	PathProgress damaged.Progress
}

// IsOnlyData reports whether the verification compares Data, and verifies nothing else.
func (o Options) IsOnlyData() bool { return o.Data != "" && !o.Quick && o.Blobs == "" }

// isOfSite reports whether the verification covers all copies of the configured database.
func (o Options) isOfSite() bool { return !o.IsDataTyped && !o.IsRepositoryTyped }

// Result is the outcome of a verification, as verify prints it in JSON.
type Result struct {
	verify.Result
	Data   *scrub.Report  `json:"data_check,omitempty"`
	Copies []CopyCheck    `json:"copy_checks,omitempty"`
	Places []browse.Place `json:"damaged_objects,omitempty"`

	Broken []crossref.Break `json:"broken_references,omitempty"`

	// DataPath is the absolute path of the Data.fs that was to be compared, or "".
	DataPath string `json:"-"`
	// Blocked has those Problems that only say that a backup depends on a damaged one.
	Blocked map[string]bool `json:"-"`
}

// verifier is one call of Run.
type verifier struct {
	Options
	source  backend.Place // the repository
	parts   siteParts
	damaged damaged.Objects

	healed int   // files of the repository
	putOff error // the damage of the repository, if all of it only waits for space
}

// pass is one verification of Data.fs, the blob directory and the repository. Each healing is followed by another.
type pass struct {
	maxTime time.Duration
	data    comparison

	result   verify.Result // of the repository
	err      error         // of the repository
	blobs    verify.LiveBlobs
	blocked  map[string]bool
	faulty   []string  // files of the repository
	followed CopyCheck // the line of a followed copy that was read in part; zero: there is none
}

// maxHealings allows for damage that hides other damage: an entry hides its blob list, and a list its blobs.
const maxHealings = 3

// Run verifies the repository of o.DB, which is open as source, and the other parts of its site. The Result is valid
// also with an error; its Repository is "" if the verification of the repository could not begin.
func Run(ctx context.Context, source backend.Place, o Options) (Result, error) {
	v := &verifier{Options: o.withDefaults(), source: source}
	v.parts = openSite(ctx, v.Options)
	defer v.parts.Close()
	if !o.Quick || !o.IsRepositoryTyped { // verify --quick -r writes nothing into a sound repository
		defer v.examination().Begin(ctx)()
	}
	v.limitFollowed(ctx)
	v.parts.CompareEntries(ctx, v.parts.targets()...)

	last := v.verifyAndHeal(ctx)
	res := v.resultOf(last)
	ofTargets := v.addCopies(ctx, last, &res)
	err := cmp.Or(last.data.err, last.err, ofTargets)
	if err != nil {
		res.Places = v.damagedPlaces(ctx, last)
	} else if err = v.CheckKey(ctx); err != nil {
		res.OK = false
	}

	var broken error
	res.Broken, broken = o.References.verify(ctx, v.Options)
	unexamined := firstUnexamined(res.Copies)
	res.OK = res.OK && broken == nil && unexamined == nil
	res.Partial = res.Partial || unexamined != nil
	return res, cmp.Or(err, broken, unexamined)
}

func (o Options) withDefaults() Options {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.OpenBriefly == nil {
		o.OpenBriefly = site.With(o.Connect)
	}
	if o.CheckKey == nil {
		o.CheckKey = func(context.Context) error { return nil }
	}
	if o.Progress == nil {
		o.Progress = func(string) (backend.Progress, func()) { return nil, func() {} }
	}
	return o
}

// verifyAndHeal verifies all but the targets, restores what the repository has lost, and returns the last pass.
func (v *verifier) verifyAndHeal(ctx context.Context) pass {
	p := v.verifyOnce(ctx, v.MaxTime)
	for healings := 0; healings < maxHealings && v.heal(ctx, p); healings++ {
		p = v.verifyOnce(ctx, 0) // only a whole round clears the finding
	}
	if p.err != nil && errors.Is(v.putOff, fault.PutOff) {
		p.err = v.putOff
	}
	return p
}

func (v *verifier) verifyOnce(ctx context.Context, maxTime time.Duration) pass {
	began := time.Now()
	p := pass{maxTime: maxTime, result: verify.Result{Repository: v.source.String(), OK: true}}
	p.data = v.compareData(ctx, maxTime)
	if !v.IsOnlyData() {
		left := min(maxTime, max(maxTime-time.Since(began), 1)) // each run reads something
		v.verifyRepository(ctx, &p, left)
	}
	return p
}

// heal restores the files that the repository has lost, and reports whether the repository has changed.
func (v *verifier) heal(ctx context.Context, p pass) bool {
	isDamaged := auditor.MayBeDamage(p.err) && !p.blobs.IsOnlyFault
	isIncomplete := p.result.HasOmissions && len(p.faulty) > 0
	if !v.parts.MayWrite || !isDamaged && !isIncomplete {
		return false
	}

	res := v.parts.Heal(ctx, v.parts.Copies[0], p.faulty)
	v.healed += res.Healed
	v.putOff = res.Damage
	return res.Healed > 0
}

// resultOf returns the result of a pass. The error of Data.fs will hide that of the repository, so it logs the latter.
func (v *verifier) resultOf(p pass) Result {
	if p.data.err != nil && p.err != nil && p.result.Repository != "" {
		v.Log.Error("the repository has a fault too", "err", p.err, "next", fault.Next(p.err))
	}

	res := Result{Result: p.result, Data: p.data.report, DataPath: p.data.path, Blocked: p.blocked}
	res.OK = res.OK && p.data.err == nil
	res.Partial = res.Partial || p.data.isPartial
	return res
}

// damagedPlaces returns the paths of the damaged objects. A run that is to be short recovers no chain for that.
func (v *verifier) damagedPlaces(ctx context.Context, p pass) []browse.Place {
	var repo backend.Source
	if !v.Quick && p.maxTime <= 0 {
		repo = v.source
	}
	v.damaged.AddReported(p.data.report, p.data.path, p.data.err)
	return v.damaged.Places(ctx, v.PathProgress, cmp.Or(p.data.path, examination.ConfiguredData(v.DB)), repo)
}
