package netfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/kernel"
)

// ErrOtherUser is matched by an error that Explain has explained.
var ErrOtherUser = errors.New("the file server knows this user as another one than the owner")

// Explain adds the cause and the next step if an NFS server has denied access to the file of another uid. It returns
// any other error unchanged.
func Explain(err error) error {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) {
		return err
	}
	owner, ok := ownerOnNFS(denied.Path)
	if !ok {
		return err
	}
	return explain(err, accountOf(os.Geteuid()), accountOf(owner))
}

// ownerOnNFS returns the uid of a file, or of the nearest directory above it that can be examined.
func ownerOnNFS(path string) (uid int, ok bool) {
	f, err := os.OpenFile(path, kernel.PathOnly|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if above := filepath.Dir(path); err != nil && above != path {
		return ownerOnNFS(above)
	} else if err != nil {
		return 0, false
	}
	defer f.Close()
	var st unix.Stat_t
	err = unix.Fstat(int(f.Fd()), &st)
	return int(st.Uid), err == nil && kernel.IsNFS(f)
}

type account struct {
	uid  int
	name string // on this host; "": none
}

func accountOf(uid int) account {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return account{uid, u.Username}
	}
	return account{uid: uid}
}

func (a account) String() string {
	if a.name == "" {
		return fmt.Sprintf("uid %d", a.uid)
	}
	return fmt.Sprintf("%s (uid %d)", a.name, a.uid)
}

func explain(err error, self, owner account) error {
	because := func(format string, args ...any) *fault.Error {
		return fault.New(ErrOtherUser, "").Because(fmt.Errorf("%w; %s", err, fmt.Sprintf(format, args...)))
	}
	switch {
	case self.uid == 0 && owner.uid == 0:
		return because("the NFS server denies root (root_squash)").
			Remedy("on the server, give the directory to the user that runs ZEO; run zodbrepl as that user")
	case self.uid == 0:
		return because("the NFS server denies root (root_squash)").Remedy("run zodbrepl as %s", owner)
	case owner.uid == 0, owner.uid == self.uid:
		return err
	}
	return because("the uids differ: the owner on the NFS server has %d, and this process runs as %s",
		owner.uid, self).
		Remedy("give the user that runs ZEO the uid %d on every host, and run zodbrepl as that user", owner.uid)
}
