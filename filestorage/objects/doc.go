// Package objects examines the objects of a Data.fs without Python and without the site's code.
//
//	var p objects.Parser
//	class, err := p.Parse(data, func(r objects.Reference) { fmt.Println(r.OID, r.Class) })
//
//	report, err := objects.Check(ctx, file, end, objects.Options{})
//
// Promises:
//
//   - The strong references of a record are those of ZODB's referencesf, in the same order.
//   - Nothing is looked up or executed. No input makes a Parser panic, and its memory is bounded: see MaxRecord.
//   - A record that cannot be looked into is counted as not examined, never as whole.
//
// Damage that leaves a valid pickle, such as other letters in a text, is not found here: only a hash shows it.
package objects
