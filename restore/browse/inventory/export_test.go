package inventory

// MaxMatches is a variable that tests change.
var MaxMatches = &maxMatches
