package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// WarnOfRoot warns if what root has recovered belongs to root, as the directory around it does: a ZEO server that runs
// as another user cannot open it. If the repository belongs to root as well, there is no other user.
func WarnOfRoot(o restore.RecoverOptions, r restore.RecoverResult) {
	isOfRoot := func(path string) bool {
		fi, err := os.Stat(path)
		return err == nil && fi.Sys().(*syscall.Stat_t).Uid == 0
	}
	if os.Geteuid() != 0 || r.DryRun || isOfRoot(o.Source.String()) {
		return
	}
	var next []string
	if isOfRoot(r.Output) {
		dir := fault.Quote(filepath.Dir(r.Output)) + " "
		if fi, err := os.Stat(filepath.Dir(r.Output)); err == nil && fi.Mode()&0o002 != 0 { // such as /tmp
			dir = ""
		}
		next = append(next, "chown USER: "+dir+fault.Quote(r.Output)+"*")
	}
	if isOfRoot(r.BlobDirectory) {
		next = append(next, "chown -R USER: "+fault.Quote(r.BlobDirectory))
	}
	if len(next) > 0 {
		o.Log.Warn("the recovered files belong to root: a ZEO server of another user cannot open them", "next",
			strings.Join(next, " && "))
	}
}
