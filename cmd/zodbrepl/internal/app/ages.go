package app

import (
	"cmp"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// In an age such as 30m, the unit could be minutes or months. Releases have read it as months, and so do the parsers,
// so that such a setting stops no backup. But no prune goes by it, and check and the command line refuse it.

// unclearAge returns an error if the value of an option or a setting has such an age.
func unclearAge(name, value string) error {
	switch {
	case HasWord("target targets repository", name):
		return UnclearAgeIn(site.Parse(value))
	case !HasWord(AgeSettings, name) || !units.IsUnclearAge(value):
		return nil
	}
	return fault.New(fault.Usage, "%s %q: the unit m could be minutes or months", name, value).
		Remedy("write %s for months, or %s for minutes", units.SpellOutM(value, "mo"), units.SpellOutM(value, "min"))
}

// UnclearAgeIn returns an error if the retention policy in the URL of a copy has such an age.
func UnclearAgeIn(where site.Address) error {
	_, query, _ := strings.Cut(where.String(), "?")
	for option := range strings.SplitSeq(query, "&") {
		if value, ok := strings.CutPrefix(option, "keep-within="); ok && where.IsURL {
			if err := unclearAge("keep-within", strings.ReplaceAll(value, "%20", " ")); err != nil {
				return fault.New(nil, "in the URL of %s", where.Name).Because(err)
			}
		}
	}
	return nil
}

// UnclearAges returns an error for each such age in the settings of a database, or in the options that replace them.
func UnclearAges(c *Common, options map[string]string) (all []error) {
	for name := range strings.FieldsSeq(AgeSettings) {
		all = append(all, unclearAge(name, cmp.Or(options[name], c.ValueOf(name))))
	}
	for _, target := range c.DB.Targets {
		all = append(all, UnclearAgeIn(target))
	}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// UnclearAge returns an error if the values of the setting have such an age.
func (s Setting) UnclearAge(values []string) error {
	for _, value := range values {
		if err := unclearAge(s.Name, value); err != nil {
			return err
		}
	}
	return nil
}

// UnlessUnclearAge calls run, unless the command line has such an age. Cron or a unit may have had it for years,
// so a backup, a shipment or a service does its work first.
func (r *Request) UnlessUnclearAge(run func() error) error {
	var unclear error
	for _, o := range r.Given {
		if o.Name != "repository" { // only a prune reads its policy
			unclear = cmp.Or(unclear, Setting{Name: o.Name}.UnclearAge(o.Values))
		}
	}

	switch {
	case unclear == nil:
		return run()
	case r.IsService:
		r.Console().ServiceLogger().Error("an option is ambiguous", "err", unclear, "next", fault.Next(unclear))
		return run()
	case !HasWord("backup ship", r.Command.Name):
		return Keeping(unclear, "nothing was done")
	}
	if err := run(); err != nil {
		return err
	}
	return Keeping(unclear, "the "+r.Command.Name+" command has done its work, and has pruned nothing by that age")
}
