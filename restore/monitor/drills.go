package monitor

import (
	"time"

	"zodbrepl/internal/fault"
)

// encryptedDrill is the evidence that an encrypted repository can be recovered. A drill there needs recovery.key, so
// it also shows that somebody still has that key, which no drill of another repository does.
type encryptedDrill struct {
	where  string
	proven time.Time // when the newest drill without a fault began; zero: there is none
}

// checkEncryptedDrills warns of each encrypted repository without a recent drill, unless limit is 0.
func (s Status) checkEncryptedDrills(v *Verdict, limit time.Duration, now time.Time) {
	for _, d := range s.encryptedDrills {
		if limit == 0 || now.Sub(d.proven) <= limit {
			continue
		}
		when := "yet"
		if !d.proven.IsZero() {
			when = "since " + fault.Time(d.proven)
		}
		v.about(d.where, func() {
			v.advise(Warning, fault.Stepf("on a host that has recovery.key: %s",
				fault.Run("drill", "-r", d.where, "--key", "recovery.key")),
				"%s: no drill with recovery.key has succeeded %s", d.where, when)
		})
	}
}
