package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// needIndex brings the index in memory up to the position: that of before, the one in Data.fs.index, or a new one.
func (s *follower) needIndex(ctx context.Context) error {
	position := s.state.Applied.Position
	if s.file == nil || position == 0 || s.index != nil && s.indexed == position {
		return nil
	}
	index, from := s.index, s.indexed
	if index == nil {
		var err error
		if index, from, err = s.file.LoadIndex(s.data + ".index"); err == nil && from <= position {
			s.indexSaved = from
		} else {
			if !errors.Is(err, fs.ErrNotExist) {
				s.logger.Info("rebuilding the index", "data", s.data, "err", err)
			}
			index, from = &filestorage.Index{}, filestorage.MagicSize
		}
	}
	extend := func() error { return s.file.ExtendIndex(ctx, index, from, position) }
	if s.shown != nil && s.shown == index {
		extend = func() error { return s.readers.Extend(ctx, position) }
	}
	if err := extend(); err != nil {
		if errors.Is(err, fault.Corrupt) { // the bytes were good when they were applied
			return s.diverged(err.Error())
		}
		return err
	}
	s.index, s.indexed = index, position
	s.show(ctx)
	return nil
}

// saveIndex writes Data.fs.index, so that ZEO starts at once, unless it is there.
func (s *follower) saveIndex(ctx context.Context) error {
	if err := s.needIndex(ctx); err != nil {
		return err
	}
	if s.index == nil || s.indexSaved == s.indexed {
		return nil
	}
	if err := filestorage.SaveIndex(s.data+".index", s.index, s.state.Applied.Position); err != nil {
		return fmt.Errorf("index of %s: %w", s.data, err)
	}
	s.indexSaved = s.indexed
	return nil
}
