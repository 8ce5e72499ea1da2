package node

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/text/strictjson"
)

// decode decodes the state of the Data.fs at the path data, also one of the first release.
func (s *State) decode(ctx context.Context, doc []byte, data string) error {
	today, err := legacy.State(ctx, doc, data)
	if err != nil {
		return err
	}
	if s.isOlder = today != nil; !s.isOlder {
		return strictjson.Decode(doc, s)
	}
	if s.Host, s.Data, err = identity(ctx, data); err != nil {
		return err
	}
	return strictjson.Decode(today, s)
}

// Migrate writes a state that was read from a file of the first release, and says so. The caller holds the lock of
// Data.fs. After a crash the file is one of the two, which mean the same.
func (s *State) Migrate(data string, log *slog.Logger) error {
	if !s.isOlder {
		return nil
	}
	if err := s.Write(data); err != nil {
		return err
	}
	s.isOlder = false
	log.Warn("migrated the state from release "+legacy.Release, "data", data)
	return nil
}

// migrateMaster is Migrate for a master, whose server has the lock. Its state is read again, since a backup may have
// taken hours. log may be nil.
func migrateMaster(ctx context.Context, data string, log *slog.Logger) {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	st, _, err := ReadState(ctx, data)
	if err == nil && st.Role == Promoted {
		err = st.Migrate(data, log)
	}
	if err != nil {
		log.Info("cannot migrate the state, so it is read as it is", "data", data, "err", err)
	}
}

// Locate finds the entries in a repository that the state of a standby names by their content only, because it comes
// from the first release. It reports whether it has changed s. What cannot be found or read stays as it is: the judge
// reports that.
func (s *State) Locate(ctx context.Context, src backend.Source) (changed bool) {
	if !s.followsMigrated() {
		return false
	}
	log := repository.ReadLog(src)
	if s.Next != nil {
		_, _ = log.Listing(ctx) // the entries of the interrupted step may not be stored yet
		next := *s.Next
		changed, s.Next = next.locate(ctx, log, next.Entry), &next
	}
	return s.Applied.locate(ctx, log, s.Applied.Entry) || changed
}

// Relocate is Locate for a standby whose last entry the repository does not have. It may be an offer that a master of
// the first release has withdrawn, which leaves no entry.
func (s *State) Relocate(ctx context.Context, src backend.Source) (changed bool) {
	a := &s.Applied
	return s.followsMigrated() && a.Entry.Number > 0 &&
		a.locate(ctx, repository.ReadLog(src), history.Locator(a.Entry.Epoch, a.Stamp.Time(), a.Position, a.LastTID))
}

func (s *State) followsMigrated() bool {
	return s.Role == Standby && len(s.Zeros) > 0 && s.Zeros[0].IsMigrated()
}

func (a *Applied) locate(ctx context.Context, log *history.Log, wanted history.Ref) (changed bool) {
	found, err := log.Locate(ctx, wanted)
	if err != nil || found.IsLocator() || found == a.Entry {
		return false
	}
	a.Entry = found
	return true
}
