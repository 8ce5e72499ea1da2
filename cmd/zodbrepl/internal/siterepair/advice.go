package siterepair

import (
	"errors"
	"fmt"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/sitescript"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity/lostobjects"
)

// maxNamedObjects is the number of objects that the command of the script names. It reads more from a list.
const maxNamedObjects = 20

// objectList is the file that the operator fills with the result of repair in JSON.
const objectList = "lost-objects.json"

// ConvertStep is the next step for objects that only Python 2 can read.
const ConvertStep = "if the database comes from Python 2, stop the server and convert its records with " +
	"zodbupdate --convert-py3"

// LostObjectsStep is the next step of any command that finds missing or unreadable objects.
func LostObjectsStep(repair fault.Command) fault.Step {
	return fault.Stepf("restore damaged bytes, and get the command that stores lost objects again: %s", repair)
}

// advise sets the next step for the lost objects, and the command of the script.
func (s objectSearch) advise(l *LostObjects) {
	if l.isStandby {
		l.Next = fault.Text("a standby takes no commits: run zodbrepl repair on the master, which has the same " +
			"objects; when its commit has arrived here, repeat this command")
		return
	}
	if !l.IsSearched && len(l.Failures) == 0 {
		l.Next = fault.Text("to search the backups for these objects, repeat this command after the repair")
		return
	}

	steps := s.unreadSteps(l.Failures)
	found := slices.DeleteFunc(slices.Clone(l.Lost), func(o *lostobjects.Object) bool { return o.Whole == 0 })
	if len(found) > 0 {
		script, step := s.restoreStep(found, l.Lost)
		l.Command = script.String()
		steps = append(steps, step)
	}

	hasNoState := func(o *lostobjects.Object) bool { return o.Whole == 0 && !o.IsAccepted }
	if l.IsSearched && slices.ContainsFunc(l.Lost, hasNoState) {
		steps = append(steps, fault.Text("for an object that no backup has, give a further copy with --from, or "+
			"remove the references to it with the site's Python and pack"))
	}
	mayBeAccepted := func(o *lostobjects.Object) bool {
		return hasNoState(o) && o.Kind == objects.Missing && o.ReferrerDatabase == ""
	}
	if l.IsSearched && slices.ContainsFunc(l.Lost, mayBeAccepted) {
		steps = append(steps, fault.Stepf("to accept the references to all missing objects, back up and then: %s",
			fault.Run("drill", "-r", s.copies[0].Place, "--accept-dangling")))
	}
	if slices.ContainsFunc(found, func(o *lostobjects.Object) bool { return o.ReferrerDatabase != "" }) {
		steps = append(steps, fault.Text("a pack again removes an object that only another database refers to: "+
			"before the next one, copy its item in the site and delete the original, or set pack-gc to false"))
	}

	l.Next = joinSteps(steps).Map(s.Complete)
}

func joinSteps(steps []fault.Step) (all fault.Step) {
	for i, step := range steps {
		if i == 0 {
			all = step
		} else {
			all = fault.Stepf("%s\n%s", all, step)
		}
	}
	return all
}

// unreadSteps warns of the copies that could not be searched, and returns the steps that search them.
func (s objectSearch) unreadSteps(failures []lostobjects.Failure) (steps []fault.Step) {
	for _, f := range failures {
		s.Log.Warn("a copy could not be searched for the lost objects", "target", f.Source, "err", f.Err)

		again := fault.Stepf("correct the error of that warning, and repeat this command")
		if errors.Is(f.Err, backend.ErrSealed) {
			again = s.withRecoveryKey(f.Source).Step()
		}
		steps = append(steps, fault.Stepf("%s may have newer states; to search it: %s", f.Source, again))
	}
	return steps
}

// restoreStep returns the command of the script for the found ones of all lost objects, and the step that has it.
func (s objectSearch) restoreStep(found, all []*lostobjects.Object) (fault.Command, fault.Step) {
	const purpose = "to store the whole states again, check the plan of this command, and repeat it with --commit"
	script := sitescript.RestoreObjects(sitescript.LiveOptions(s.Data, site.Absolute(s.Blobs))...)

	isElsewhere := func(o *lostobjects.Object) bool { return o.Copy != found[0].Copy }
	if len(found) > maxNamedObjects || slices.ContainsFunc(found, isElsewhere) {
		script = s.Complete(script.With("--list", objectList))
		list := fault.Run("repair", "--dry-run", "--json", "-f", s.Data, "-r", s.copies[0].Place)
		if s.From != "" {
			list = list.With("--from", s.copies[1].Place)
		}
		return script, fault.Stepf("save the list of the objects: %s > %s\nthen, %s: %s", list, objectList, purpose,
			script)
	}

	for _, object := range found {
		script = script.With(fmt.Sprintf("%s@%s", object.OID, object.Whole))
	}

	// A found object may refer to the earlier owner of an oid that was given out again.
	var referrers, trees []filestorage.OID
	for _, object := range all {
		if object.Whole == 0 && object.OtherClass == "" {
			continue
		}
		if object.Referrer != nil && object.ReferrerDatabase == "" {
			referrers = append(referrers, *object.Referrer)
		}
		if object.Tree != nil {
			trees = append(trees, *object.Tree)
		}
	}
	script = withEach(withEach(script, "--referrer", referrers), "--tree", trees)
	if found[0].Copy != "" {
		script = script.With("-r", found[0].Copy)
	}
	script = s.Complete(script)
	return script, fault.Stepf("%s: %s", purpose, script)
}

// withEach adds an option to a command for each different oid.
func withEach(c fault.Command, option string, oids []filestorage.OID) fault.Command {
	slices.Sort(oids)
	for _, oid := range slices.Compact(oids) {
		c = c.With(option, oid)
	}
	return c
}
