package monitor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// stillActive is how long after its last backup an old master counts as running.
const stillActive = 24 * time.Hour

// judgeFormerSource corrects the condition of a master whose promotion is missing from the repository that it
// followed, and to which it neither backs up nor ships: waiting does not deliver it there. recorded is the condition
// before that repository was read.
//
// If the node could write there, the operator can deliver the promotion. If not, nobody can, and once the master's own
// repository has the promotion, only an old master that still makes backups is a problem.
func (s *Status) judgeFormerSource(ctx context.Context, o StatusOptions, st node.State, sight history.Sight,
	recorded condition) {
	if s.Condition.Name != conditionUndelivered || len(o.Places) == 0 || len(st.Zeros) == 0 || len(sight.Epochs) == 0 {
		return
	}
	c, promotion, own := s.condition(), st.Zeros[len(st.Zeros)-1], o.Places[0].Source
	if kept, err := repository.ReadLog(own).Read(ctx, promotion.Name); err != nil ||
		kept.Kind != history.Promoted || kept.Promotion.ID != promotion.Promotion.ID {
		return
	}
	if _, err := repository.ReadStandbyStatus(ctx, o.Source, st.Node); !errors.Is(err, fs.ErrNotExist) {
		s.setUndelivered(c.about, c.Message, fault.Stepf("no backup of this host goes there, so send the promotion "+
			"once: %s", fault.Run("ship", "-r", own, "--target", o.Source)))
		return
	}
	head := sight.Epochs[len(sight.Epochs)-1].Head
	last, err := repository.ReadLog(o.Source).Read(ctx, head.Name)
	fork, ferr := repository.ReadLog(o.Source).Before(ctx, promotion)
	now := clock.Now(ctx)
	switch {
	case err != nil || ferr != nil: // it is not known
	case head != fork && last.Created.After(promotion.Created) && now.Sub(last.Created) < stillActive:
		s.setUndelivered(c.about, fmt.Sprintf("the old master, %s, has made a backup into %s after the promotion of "+
			"this host, at %s", last.Host, c.about, fault.Time(last.Created)),
			fault.Text("on the old master, stop ZEO and the backups, and run zodbrepl rejoin; this warning ends "+
				"a day after its last backup"))
	default:
		s.replace(recorded)
	}
}

func (s *Status) setUndelivered(about, message string, next fault.Step) {
	c := newCondition(conditionUndelivered, message, next)
	c.about = about
	s.set(c)
}
