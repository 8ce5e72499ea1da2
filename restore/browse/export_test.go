package browse

// Variables that tests change.
var (
	ExpansionLimit = &maxExpanded
	SkipsOverlaps  = &skipsOverlaps
)
