package node

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/legacy"
	"zodbrepl/internal/strictjson"
)

// decode decodes the state of the Data.fs at the path data, also one of the first release.
func (s *State) decode(doc []byte, data string) error {
	today, err := legacy.State(doc, data)
	if err != nil {
		return err
	}
	if s.isOlder = today != nil; !s.isOlder {
		return strictjson.Decode(doc, s)
	}
	if s.Host, s.Data, err = identity(data); err != nil {
		return err
	}
	return strictjson.Decode(today, s)
}

// Migrate writes a state that was read from a file of the first release, and says so. The caller holds the lock of
// Data.fs. After a crash the file is one of the two, which mean the same.
func (s *State) Migrate(ctx context.Context, data string) error {
	if !s.isOlder {
		return nil
	}
	if err := s.Write(data); err != nil {
		return err
	}
	s.isOlder = false
	legacy.StateMigrated(ctx, data)
	return nil
}

// migrateAgain is Migrate for a master, whose server has the lock. If it fails, the next backup tries again.
func migrateAgain(ctx context.Context, data string) {
	if st, _, err := ReadState(data); err == nil && st.Role == Promoted {
		_ = st.Migrate(ctx, data)
	}
}

// Locate finds the entries in a repository that the state of a standby names by their content only, because it comes
// from the first release. It reports whether it has changed s. What cannot be found or read stays as it is: the judge
// reports that.
func (s *State) Locate(ctx context.Context, src backend.Source) (changed bool) {
	if s.Role != Standby || len(s.Zeros) == 0 || !s.Zeros[0].IsMigrated() {
		return false
	}
	log := repository.ReadLog(src)
	if s.Next != nil {
		_, _ = log.Listing(ctx) // the entries of the interrupted step may not be stored yet
		next := *s.Next
		changed, s.Next = next.locate(ctx, log, src), &next
	}
	return s.Applied.locate(ctx, log, src) || changed
}

func (a *Applied) locate(ctx context.Context, log *history.Log, src backend.Source) (changed bool) {
	wanted := a.Entry
	if !wanted.IsLocator() {
		if !legacy.IsContinued(src) || wanted.Number == 0 {
			return false
		}
		// It may be an offer that a master of the first release has withdrawn since, which leaves no entry.
		if r, err := log.Read(ctx, wanted.Name); err == nil && r.Ref() == wanted {
			return false
		}
		wanted = history.Locator(wanted.Epoch, a.Stamp.Time(), a.Position, a.LastTID)
	}
	found, err := log.Locate(ctx, wanted)
	if err != nil || found.IsLocator() || found == a.Entry {
		return false
	}
	a.Entry = found
	return true
}
