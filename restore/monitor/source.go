package monitor

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// findAstray reports whether the server commits into another file than Data.fs, and makes that the condition. Data.fs
// is not compared with the copies then: the next step of a difference is to stop the server.
func (s *Status) findAstray(ctx context.Context) (bool, error) {
	var known filestorage.KnownFile
	if len(s.Copies) > 0 && s.Copies[0].newest.Position != 0 {
		c := s.Copies[0]
		if r, err := repository.ReadLog(c.place).Read(ctx, c.newest.Entry.Name); err == nil {
			path, _ := incremental.ResolveData(s.Data)
			known = repository.SourceOf(ctx, r, path)
		}
	}
	server, err := filestorage.FindServer(ctx, s.Data, known)
	s.server, s.ServerUnexamined = server, server.Unexamined
	if astray := server.Err(s.Data); astray != nil {
		s.set(newCondition(node.ConditionFailed, astray.Error(), fault.NextStep(astray)))
	}
	return server.Astray, err
}
