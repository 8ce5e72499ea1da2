package monitor

import (
	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// isOfAnother reports whether another host or path has written the last backup in a log.
func (s *Status) isOfAnother(host string, log history.Sight) bool {
	path, err := incremental.ResolveData(s.Data)
	self := history.Node{Role: history.Master, Host: history.Printable(host), Path: history.Printable(path)}
	v := history.Judge(history.Backup, history.View{Node: self, Log: log})
	return err == nil && v.Rule == history.OtherWriter
}

// explainNewServer gives an empty repository the next step of a move, if a target has the backups of another writer. A
// plain backup would be refused.
func (s *Status) explainNewServer(host string, target history.Sight, st node.State) {
	own := &s.Copies[0]
	if own.unlogged != noBackupYet || !s.isOfAnother(host, target) || target.Line().At.Epoch < st.Epoch() {
		return
	}
	own.step = fault.Stepf("if the master has moved here, or is lost for good, run once: %s\n"+
		"otherwise correct the targets: another host or path writes to %s", fault.Run("backup", "--adopt"),
		target.Place)
	own.Next = own.step.String()
}
