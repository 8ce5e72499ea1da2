package monitor

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/evidence"
)

// examinations are this host's records about a copy.
type examinations struct {
	present, intact evidence.Record
	healings        []evidence.Healing
	healingsPath    string
}

// readEvidence adds this host's records to the repositories. They are in the first of them.
func (s *Status) readEvidence(ctx context.Context, places []Place) {
	if len(places) == 0 || places[0].Local == "" || s.Copies[0].Unknown { // it may be unresponsive
		return
	}
	now, _ := clock.Now() // a command that needs the time fails without it
	for i := range s.Copies {
		c := &s.Copies[i]
		if c.Standby {
			continue
		}
		of := evidence.Of{Repository: backend.Dir(places[0].Local), Copy: c.Where}
		e := &examinations{present: of.Read(ctx, evidence.Present), intact: of.Read(ctx, evidence.Intact),
			healings: of.Healings(ctx, now), healingsPath: of.HealingsPath()}
		c.examined = e
	}
}
