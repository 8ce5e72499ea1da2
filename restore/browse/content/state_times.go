package content

import (
	"fmt"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// timeText is Format for a time, but has the name of a zone of pytz in place of the call that makes it.
func timeText(x graph.Value, o *pickle.Object) string {
	text, rest := timeOf(o)
	var zone *pickle.Object
	if len(rest) == 1 {
		zone, _ = rest[0].(*pickle.Object)
	}

	switch {
	case zone == nil:
	case zone.Class == "pytz._UTC":
		return text + " UTC"
	case zone.Class == "pytz._p" && len(zone.Args) == 4:
		name, _ := zone.Args[0].(string)
		abbreviation, _ := zone.Args[3].(string)
		return fmt.Sprintf("%s %s (%s)", text, short(abbreviation), short(name))
	}
	return Format(x, nil)
}

// exactTime returns a time with its microseconds and its zone.
func exactTime(x graph.Value, o *pickle.Object) string {
	instant, isOfZope := instantOf(o)
	if state, _ := o.State.(pickle.Tuple); isOfZope && len(state) == 3 {
		return instant.UTC().Format("2006-01-02 15:04:05.000000 MST") + ", zone " + Format(x.Part(state[2]), nil)
	} else if isOfZope {
		return instant.UTC().Format("2006-01-02 15:04:05.000000 MST")
	}

	b, _ := o.Args[0].(string)
	if len(b) != 10 {
		return ""
	}
	return fmt.Sprintf("%s and %d microseconds", timeText(x, o), int(b[7])<<16|int(b[8])<<8|int(b[9]))
}
