package retirement

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/s3/accesskey"
)

// Outcome is what Retire has done, or would do.
type Outcome struct {
	retire.Result // its Remedy is not set
	// Next is the next step: what to remove from the configuration, or how to avoid the loss that was refused.
	Next fault.Step
	// Refusal says why the retirement needs Options.Discard; nil: it does not, or has it.
	Refusal error
}

// Retire takes the copy with the name out of service, unless that is refused or the run is a dry one. The database
// must know the name.
func (d Database) Retire(ctx context.Context) (Outcome, error) {
	p, err := d.plan(ctx)
	if err != nil {
		return Outcome{}, err
	}
	p.DryRun = d.options.DryRun
	if p.NeedsDiscard && !d.options.Discard {
		return d.refuse(p), nil
	}

	keys := d.accessKeys()
	next := p.Afterwards
	for _, file := range keys {
		next = retire.Lines(next, fault.Stepf("revoke its access key at the store: retire removes only this host's "+
			"copy, %s", file))
	}
	if p.DryRun {
		return Outcome{Result: p.Result, Next: next}, nil
	}

	p.IsRetired = true
	if err := d.apply(ctx, p); err != nil {
		return Outcome{}, fault.New(nil, "cannot retire %s", p.Copy).Because(err)
	}
	for _, file := range keys { // last: a retirement that fails must be able to read the target again
		if err := accesskey.Remove(file); err != nil {
			return Outcome{}, fault.New(nil, "").Because(err).Keeping("%s is retired", p.Copy)
		}
	}
	return Outcome{Result: p.Result, Next: next}, nil
}

// refuse returns the outcome of a plan that would give up recovery points.
func (d Database) refuse(p retire.Plan) Outcome {
	giveUp := fault.Run("retire", d.fullName(), "--discard")
	next := retire.Lines(p.Save, fault.Stepf("to accept the loss: %s", giveUp))

	risk := "has recovery points that no other copy has"
	if p.Finding != "" {
		risk = "may hold the last backups from before its fault"
	} else if len(p.Sole) == 0 {
		risk = "may have recovery points that no other copy has"
	}
	refusal := fault.New(fault.Refused, "%s %s", p.Copy, risk).Keeping("nothing was retired").Remedy("%s", next)
	return Outcome{Result: p.Result, Next: next, Refusal: refusal}
}

// fullName returns the argument in a form that is valid in any directory.
func (d Database) fullName() string {
	if len(d.targets) > 0 {
		return d.targets[0].Name()
	}
	return d.name
}

func (d Database) plan(ctx context.Context) (retire.Plan, error) {
	if d.finding != nil {
		return *d.finding, nil
	}
	if len(d.targets) == 0 {
		return d.survey.Standby(ctx, d.name)
	}

	var names []string
	for _, c := range d.targets {
		names = append(names, c.Name())
	}
	if d.survey.HasStandby(d.name) {
		standby, err := d.survey.Standby(ctx, d.name)
		if err != nil {
			return standby, err
		}
		names = append(names, standby.Copy)
	}
	if len(names) > 1 {
		return retire.Plan{}, retire.Ambiguous(d.name, names)
	}
	return d.survey.Target(ctx, d.targets[0])
}

// apply carries out a plan. A promoted node then forgets that it has followed a retired target, or check would go on
// reading that target. After a crash between the two steps, the state still makes the name known.
func (d Database) apply(ctx context.Context, p retire.Plan) error {
	if err := p.Apply(ctx); err != nil {
		return err
	}
	if d.survey.Data == "" || len(d.targets) == 0 || d.targets[0] == d.survey.Copies[0] {
		return nil
	}
	st, _, err := node.ReadState(ctx, d.survey.Data)
	wasFollowed := slices.Contains(d.targets[0].Names, transport.TargetName(st.Source))
	if err != nil || st.Role != node.Promoted || !wasFollowed {
		return err
	}
	st.Source = ""
	return st.Write(d.survey.Data)
}

// accessKeys returns the files of the stored access keys that end with the retired target. The repository that a
// node follows stays in service, with its key.
func (d Database) accessKeys() (files []string) {
	if len(d.targets) == 0 || d.targets[0] == d.survey.Copies[0] {
		return nil
	}
	for _, name := range d.targets[0].Names {
		path, isStored := accesskey.StoredAt(name)
		if isStored && site.Parse(name).IsBucket && !slices.Contains(files, path) {
			files = append(files, path)
		}
	}
	return files
}
