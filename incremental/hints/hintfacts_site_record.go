package hints

// PruneHint has what this host knows of the retention of each copy.
const PruneHint = "prune"

// keySiteRecord, followed by the name of a target, is a key in PruneHint.
const keySiteRecord = "site record in "

// SiteRecord returns the record that this host has last written to the target with a name.
func SiteRecord(h Hint, name string) []byte { return []byte(h.Told[keySiteRecord+name]) }

// SetSiteRecord remembers that record.
func SetSiteRecord(h *Hint, name string, content []byte) {
	h.SetReason(keySiteRecord+name, string(content))
}
