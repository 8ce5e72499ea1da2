package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/text/units"
)

// policyChooser decides the retention, the pruning and the time zone from what the targets have.
type policyChooser struct{ *surveyor }

// defaultRules are the retention of a new site.
var defaultRules = []siterecord.Rule{{Name: "keep-within", Value: "14d"}, {Name: "keep-monthly", Value: "12"}}

// sitePolicy is what the targets say about the retention.
type sitePolicy struct {
	isRecorded bool
	rules      []siterecord.Rule // if isRecorded; none: the site keeps everything
	timeZone   string

	unclear  string // a target that cannot be read, or has files that init does not recognize; "": none
	unknown  string // a target that has backups, or may have, whose retention is not known; "": none
	unpruned string // a target that its master does not prune; "": none

	// other is a target to which this host would apply other rules than its master's, otherRules; "": none.
	other      string
	otherRules []siterecord.Rule
}

// readPolicy returns the policy that the master has recorded in the followed target of each database.
func (c policyChooser) readPolicy(ctx context.Context) (p sitePolicy) {
	for _, db := range c.Databases {
		for i, target := range db.copies() {
			found := c.survey(ctx, db, target)
			rules := siterecord.Rules(found.Site.Keep)
			hasOtherFiles := db.isMaster && found.isEmpty() && target.Dir != "" && !isUnused(target.Dir, db.owner)
			if found.err != nil || hasOtherFiles {
				p.unclear = target.Name
			}
			switch {
			case found.isEmpty(), found.err != nil && db.isMaster: // a master's new repository still needs rules
				continue
			case !found.Site.HasPolicy, i == 0 && p.isRecorded && !slices.Equal(rules, p.rules):
				p.unknown = target.Name
				continue
			case i == 0:
				p.isRecorded, p.rules, p.timeZone = true, rules, found.Site.TimeZone
			}
			if !found.Site.Prunes {
				p.unpruned = target.Name
			} else if !p.isRecorded {
				p.unknown = target.Name
			} else if !haveSameRules(rules, p.rulesFor(target)) {
				p.other, p.otherRules = target.Name, rules
			}
		}
	}
	if p.unknown != "" && len(c.Databases) > 1 { // the rules of one database may be too short for another
		p.isRecorded, p.rules = false, nil
	}
	return p
}

// rulesFor returns the rules in the URL of a target, or else those of the site.
func (p sitePolicy) rulesFor(target site.Address) (own []siterecord.Rule) {
	for name, values := range optionsOf(target) {
		if strings.HasPrefix(name, "keep-") {
			own = append(own, siterecord.Rule{Name: name, Value: values[0]})
		}
	}
	if own == nil {
		return p.rules
	}
	return own
}

// policyText returns the settings for full backups and retention that a database does not inherit.
func (c policyChooser) policyText(ctx context.Context, has config.Storage) (text string) {
	if app.First(has, "full-every") == "" {
		text += "# A full backup begins a new chain, so that old chains can be removed.\nfull-every: 30d\n"
	}

	p := c.readPolicy(ctx)
	if app.First(has, "time-zone") == "" {
		if zone := c.chooseTimeZone(p); zone != "" {
			text += "# The zone of a time that has none, and of the status page.\ntime-zone: " + zone + "\n"
		}
	}

	keeps := app.Keeps(has)
	if !keeps {
		rules := c.rulesText(p)
		text, keeps = text+rules, rules != ""
	}
	if app.First(has, "prune") != "" || app.First(has, "prune-targets") != "" {
		return text + "\n"
	}
	prunes, prunesTargets := c.choosePruning(p, has)
	return text + fmt.Sprintf("# Once a day, backup removes what is not to be kept, also from the targets.\n"+
		"prune: %t\nprune-targets: %t\n\n", keeps && prunes, keeps && prunesTargets)
}

// rulesText returns the retention of the site, or the default for a new one.
func (c policyChooser) rulesText(p sitePolicy) string {
	switch {
	case p.isRecorded && len(p.rules) == 0, !p.isRecorded && p.unknown != "":
		return ""
	case p.isRecorded && !haveSameRules(p.rules, defaultRules):
		return "# The retention of this site, as its master has recorded it in the target.\n" + textOfRules(p.rules)
	}
	return "# Keep each transaction of two weeks, and a recovery point of each of twelve months.\n" +
		textOfRules(defaultRules)
}

func textOfRules(rules []siterecord.Rule) (text string) {
	for _, rule := range rules {
		text += rule.Name + ": " + rule.Value + "\n"
	}
	return text
}

func lineOfRules(rules []siterecord.Rule) string {
	return strings.Join(strings.Fields(textOfRules(rules)), " ")
}

func haveSameRules(a, b []siterecord.Rule) bool {
	isMissing := func(r siterecord.Rule) bool {
		return !slices.ContainsFunc(b, func(other siterecord.Rule) bool {
			return r.Name == other.Name && units.SpellOutM(r.Value, "mo") == units.SpellOutM(other.Value, "mo")
		})
	}
	return len(a) == len(b) && !slices.ContainsFunc(a, isMissing)
}

func rulesOf(st config.Storage) (rules []siterecord.Rule) {
	for name := range st.Settings {
		if strings.HasPrefix(name, "keep-") {
			rules = append(rules, siterecord.Rule{Name: name, Value: app.First(st, name)})
		}
	}
	return rules
}

// choosePruning decides whether backups may prune the repository and the targets, and warns if not.
func (c policyChooser) choosePruning(p sitePolicy, has config.Storage) (prunes, prunesTargets bool) {
	const review = "review the retention in %s, then turn it on"
	if used := c.usedRepository(); used != "" {
		c.warn("%s may have earlier backups, so prune is off; "+review, used, c.Config)
		return false, false
	}

	switch {
	case p.unclear != "":
		c.warn("%s may have earlier backups, so prune-targets is off; "+review, p.unclear, c.Config)
	case p.unknown != "":
		c.warn("%s does not record the retention of its backups, so prune-targets is off; copy the settings keep "+
			"and prune from the master to %s", p.unknown, c.Config)
	case p.unpruned != "":
		c.warn("the master does not prune %s, so prune-targets is off here too", p.unpruned)
	case p.other != "":
		c.warn("%s has its own retention (%s), so prune-targets is off; "+review, p.other, lineOfRules(p.otherRules),
			c.Config)
	case p.isRecorded && app.Keeps(has) && !haveSameRules(rulesOf(has), p.rules):
		c.warn("the site has another retention (%s), so prune-targets is off; "+review, lineOfRules(p.rules),
			c.Config)
	default:
		return true, true
	}
	return true, false
}

// usedRepository returns one with files that a retention which nobody has chosen must not remove; "" if none.
func (c policyChooser) usedRepository() string {
	for _, db := range c.Databases {
		if !isUnused(db.Repository, db.owner) {
			return db.Repository
		}
	}
	return ""
}

// chooseTimeZone returns the zone of the site, or else that of this host; "" if that has no name.
func (c policyChooser) chooseTimeZone(p sitePolicy) string {
	zone, err := p.timeZone, error(nil)
	if zone == "" {
		zone, err = timezone.OfHost()
	} else {
		_, err = timezone.Load(zone)
	}
	if err != nil {
		c.warn("times without a zone stay UTC; write the setting time-zone into %s: %s", c.Config, err)
		return ""
	}
	return zone
}
