package site

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
	"zodbrepl/transport/encrypted"
)

// Known is all that this host knows of a database, for the commands that a run suggests. Its Repository is the one
// into which this host backs up: a backup into any other would begin another history.
type Known struct {
	Settings
	Read      Address // the repository that the run has read
	IsStandby bool

	// The hints say that this host has shipped from that repository to these targets.
	Shipper   Address
	ShippedTo []Address

	former   Settings // the paths that this host backed up before another one was promoted
	isUnused bool     // Repository is the empty one of a standby
}

// Implied returns what a command gets from the selected database alone.
func (d Database) Implied() Settings {
	s := d.Configured
	s.Repository, s.From = d.AsSource(s.Repository), d.AsSource(s.From)
	s.Targets, _ = d.configuredTargets() // the suggested command reports the error
	return s
}

// Known adds to the options of the run what the configuration, the state and the hints have. A file system that does
// not respond within the limit adds nothing.
func (d Database) Known(limit time.Duration) Known {
	k := Known{Settings: d.Settings, Read: d.Repository}
	if !d.of.Use.Has(Ships|Promotes|Observes) || !d.ownByUse().Is(d.Repository) {
		k.Repository = Address{}
	}
	if !d.of.Use.Has(Follows | Observes) {
		k.Read, k.From = cmp.Or(d.Repository, d.From), Address{}
	}
	more, err := timeout.Get(d.Site.Background(), timeout.Limit{Where: timeout.Path(k.Read.Name), After: limit},
		func() (Known, error) { return d.search(k), nil }, nil)
	if err != nil {
		k.add(d.Configured)
		return k
	}
	return more
}

func (d Database) search(k Known) Known {
	ctx := d.Site.Background()
	if d.of.Selected != nil {
		k.add(d.Implied())
	} else {
		all, _ := d.Site.Databases() // a command with paths needs no configuration
		if i := slices.IndexFunc(all, func(s Settings) bool {
			return IsSamePath(s.Data, k.Data) || k.Data == "" && s.Has(k.Read)
		}); i >= 0 {
			if k.Data == "" && d.Site.Environment.NodeName == "" { // the name goes with the path
				k.NodeName = all[i].NodeName
			}
			// Its targets are left out: a run with paths is meant not to ship to them.
			k.add(Settings{Data: all[i].Data, Blobs: all[i].Blobs, Repository: all[i].Repository,
				From: d.AsSource(all[i].From)})
		}
	}
	if a := cmp.Or(k.Repository, k.Read); a.Local() != "" {
		var s Settings
		s, k.former = d.remembered(a, k.Data)
		if k.add(s); s.Targets != nil {
			k.Shipper, k.ShippedTo = a, s.Targets
		} else {
			k.Shipper, k.ShippedTo = d.shipperOf(a)
		}
	}
	st, _ := d.Site.State(k.Data) // the suggested command reports the error
	if k.IsStandby = st.Role == node.Standby; k.IsStandby && !d.From.Is(k.From) && st.Source != "" {
		k.From = d.rekeyed(Parse(st.Source).Among(k.From))
	}
	if dir := backend.Dir(k.Repository.Local()); k.IsStandby && dir != "" {
		content, err := repository.FirstContent(ctx, dir)
		k.isUnused = content == "" && err == nil
	}
	if st.Blobs != nil {
		k.Blobs = cmp.Or(k.Blobs, st.Blobs.Directory)
	}
	if k.Data != "" && k.Blobs == "" {
		k.Blobs = auditstate.Used{Data: k.Data}.BlobDirectory(ctx)
	}
	return k
}

// NodeOfRecords returns the node name under which this host keeps its records of the command's repository. A command
// that selects no database has no setting node-name, and those records would look like another host's.
func (d Database) NodeOfRecords(limit time.Duration) string {
	if d.Site.NodeName != "" || d.of.Selected != nil {
		return d.Site.NodeName
	}
	dir := backend.Dir(d.Repository.Local())
	if owner := d.Owner().Configured; owner.Name != "" || dir == "" {
		return owner.NodeName
	}

	// Without a configuration, the log names its writer, and the record beside Data.fs shows if that is this host.
	ctx := d.Site.Background()
	name, _ := timeout.Get(ctx, timeout.Limit{Where: dir, After: limit}, func() (string, error) {
		epochs := repository.ReadLog(dir).Sight(ctx, history.Line{}, hints.ReadOwn(ctx, dir).Log).Epochs
		if n := len(epochs) - 1; n >= 0 && (auditstate.Used{Data: epochs[n].Path}).NodeName(ctx) == epochs[n].Host {
			return epochs[n].Host, nil
		}
		return "", nil
	}, nil)
	if host, _ := nodename.Get(ctx); name == host || nodename.Check(name) != nil {
		return ""
	}
	return name
}

// remembered returns what the hints of a repository say about this host's backups and shipments. data may be "".
func (d Database) remembered(a Address, data string) (s, former Settings) {
	ctx, dir := d.Site.Background(), backend.Dir(a.Local())
	s.Targets = d.shippedFrom(ctx, a)
	if _, backsUp := hints.Backups.LastSuccess(dir); !backsUp {
		return s, former
	}
	s.Repository = a
	h := hints.ReadOwn(ctx, dir)
	log := repository.ReadLog(dir)
	sight := log.Sight(ctx, history.Line{}, h.Log)
	for _, e := range sight.Epochs { // the last one counts
		if data != "" && s.Data != "" { // a former master keeps its blob directory
			break
		}
		if s.Data, s.Blobs = "", ""; e.Host == h.Host && (data == "" || IsSamePath(data, e.Path)) {
			s.Data, s.Blobs = e.Path, h.Look.Directory
		}
	}
	if s.Data == "" && len(sight.Epochs) > 1 {
		if e, ok, _ := log.NewestIncrement(ctx, sight.Line().At); ok && e.Host == h.Host {
			former = Settings{Data: e.Entry.Path, Blobs: h.Look.Directory}
		}
	}
	return s, former
}

// shipperOf returns the repository from which this host ships to a directory, and all its targets. The repository
// must confirm the note in the directory, which others may write.
func (d Database) shipperOf(target Address) (Address, []Address) {
	ctx := d.Site.Background()
	note, _ := hints.ReadSource(ctx, backend.Dir(target.Local()))
	repo := Parse(note.Repository)
	if all := d.shippedFrom(ctx, repo); slices.ContainsFunc(all, target.Is) {
		return repo, all
	}
	return Address{}, nil
}

// shippedFrom returns the remembered targets of any repository.
func (d Database) shippedFrom(ctx context.Context, repository Address) []Address {
	d.Repository = repository
	remembered, _ := d.Copies(ctx, Remembered)
	return remembered.Addresses()
}

// add takes what is not known yet from other settings.
func (k *Known) add(s Settings) {
	k.Data, k.Blobs = cmp.Or(k.Data, s.Data), cmp.Or(k.Blobs, s.Blobs)
	k.Repository, k.From = cmp.Or(k.Repository, s.Repository), cmp.Or(k.From, s.From)
	if k.Targets == nil {
		k.Targets = s.Targets
	}
}

// For returns the settings of a suggested command with that use.
func (k Known) For(use Use) Settings {
	s := k.Settings
	switch {
	case use.Has(Ships | Promotes), use.Has(Observes) && k.Data != "":
	case k.IsStandby && (k.Read.Name == "" || k.Read.Is(k.Repository)) && use.Has(Examines):
		s.Repository = k.From
	default:
		s.Repository = cmp.Or(k.Read, k.Repository, k.From)
	}
	if use.Has(Follows) && s.Data == "" {
		s.Data, s.Blobs = k.former.Data, cmp.Or(s.Blobs, k.former.Blobs)
	}
	if !use.Has(Follows) && !k.IsStandby {
		s.From = s.Repository
	}
	return s
}

// Addresses returns those that a suggested command may name, the own repository first. That of a standby is left out
// while it is empty.
func (k Known) Addresses() []Address {
	if k.isUnused {
		k.Repository = Address{}
	}
	return append(k.Settings.Addresses(), k.Read, k.Shipper)
}

// Values returns the paths or URLs of a setting. Those of data and blobs have only their text.
func (s Settings) Values(setting string) []Address {
	all := map[string][]Address{"data": {{text: s.Data}}, "blobs": {{text: s.Blobs}}, "repository": {s.Repository},
		"from": {s.From}, "targets": slices.Clone(s.Targets)}
	return slices.DeleteFunc(all[setting], func(a Address) bool { return a.text == "" })
}

// IsSealed reports whether the key of an address is a writer.key, which cannot decrypt transactions or blobs.
func (a Address) IsSealed() bool {
	if a.Key == "" {
		return false
	}
	key, err := encrypted.ReadKey(a.Key)
	return err == nil && !key.CanRecover()
}
