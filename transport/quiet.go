package transport

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

// readNews finds out whether a bucket is quiet: the hint then has its standbys, and says whether it is sound.
func (s *shipment) readNews(ctx context.Context) error {
	if !s.route().storesObjects() {
		return nil
	}
	var err error
	s.news, err = repository.ReadNews(ctx, s.target, clock.Now(ctx), s.hint.News)
	s.isQuiet = s.news.Confirms(s.hint.News)
	if !s.isQuiet {
		s.hint.News = repository.News{}
		s.hint.Sound = false
	}
	return err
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
