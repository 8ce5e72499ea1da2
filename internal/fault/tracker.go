package fault

import "maps"

// Tracker remembers the problem that was last reported for each topic, such as "sweep" or the name of a standby. The
// zero value is ready for use. It is a plain map so that a record can store it as JSON; a field of the type
// map[string]string is used as (*Tracker)(&field). A change replaces the map, so a copy of the record keeps the old
// state and can be compared with the new one. A Tracker is not safe for concurrent use.
type Tracker map[string]string

// IsNew records the current problem of a topic, and reports whether it is to be reported: it is not the one that the
// topic had before. The zero Identity ends the problem, and is never new.
func (t *Tracker) IsNew(topic string, id Identity) bool {
	known := id.Same((*t)[topic])
	return t.IsNewReason(topic, id.String()) && !known
}

// IsNewReason is IsNew for a problem that the caller identifies by a value, such as the name of a condition or a tid.
// The value is stored as it is. It must not be a message. "" ends the problem.
func (t *Tracker) IsNewReason(topic, reason string) bool {
	if (*t)[topic] == reason {
		return false
	}
	changed := Tracker{}
	maps.Copy(changed, *t)
	if changed[topic] = reason; reason == "" {
		delete(changed, topic)
	}
	*t = changed
	return reason != ""
}

// Has reports whether a topic has a problem. Ask before its end is recorded, to report the recovery.
func (t Tracker) Has(topic string) bool { return t[topic] != "" }
