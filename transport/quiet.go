package transport

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

// readNews finds out whether a bucket is quiet: the hint then has its standbys, and says whether it is sound.
func (s *shipment) readNews(ctx context.Context) error {
	if !s.storesObjects() {
		return nil
	}
	now, err := clock.Now()
	if err == nil {
		s.news, err = repository.ReadNews(ctx, s.target, now)
	}
	if s.isQuiet = s.news.Confirms(s.hint.News); !s.isQuiet {
		s.hint.News, s.hint.Sound = repository.News{}, false
	}
	return err
}

func (s *shipment) storesObjects() bool {
	return backend.AbilitiesOf(s.target).Has(backend.StoresObjects)
}

// isIdle reports whether a quiet bucket still ends with the increment that the repository ends with. Then no entry is
// written, so there is nothing to judge. A promotion or another writer would have taken the next name.
func (s *shipment) isIdle(ctx context.Context) bool {
	head := s.from.Hint().Head
	if !s.isQuiet || s.hint.Log.Head != head || s.hint.Migrated || s.Replaced || s.Anew {
		return false
	}
	r, err := s.log.Read(ctx, head.Name)
	if err != nil || r.Ref() != head || r.Data == nil {
		return false
	}
	if _, err = s.log.Read(ctx, head.Next()); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	s.before, s.there = head, history.Sight{Known: true, Epochs: s.hint.Log.Epochs, Chain: r.Data.Chain}
	return true
}

// statuses reads the statuses of the target's standbys, in a quiet bucket without a listing.
func (s *shipment) statuses(ctx context.Context) (all []repository.StandbyStatus, _ []repository.Problem, _ error) {
	if s.isQuiet {
		for _, node := range s.hint.Standbys {
			if a, err := repository.ReadStandbyStatus(ctx, s.target, node); err == nil {
				all = append(all, a)
			}
		}
		if len(all) == len(s.hint.Standbys) {
			return all, nil, nil
		}
	}
	all, problems, err := repository.ReadStandbyStatuses(ctx, s.target)
	s.hint.News, s.hint.Standbys = repository.News{}, nil
	if s.storesObjects() && err == nil && len(problems) == 0 {
		s.hint.News, s.hint.Sound = s.news, false
		for _, a := range all {
			s.hint.Standbys = append(s.hint.Standbys, a.Node)
		}
	}
	return all, problems, err
}
