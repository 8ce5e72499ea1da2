package hints

// This file reads and writes the facts that a hint stores in its map Told, beside the warnings that were
// given. A fact decides what a later run does, while a stored warning only decides the level of a log line.
//
//	h := hints.Read(ctx, repo, name)
//	hintfacts.SetWantsPatches(&h, true)
//	err := hints.Write(ctx, repo, name, h)
//
// Promises:
//
//   - Keys and values keep their spelling: other releases read them, some from another host.
//   - A setter replaces the map, so an earlier copy of the hint is unchanged and can be compared with the new one.
//
// Facts and warnings share the map. The topic of a warning must differ from every key in this package.
