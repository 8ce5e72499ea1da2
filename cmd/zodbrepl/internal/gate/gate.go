// Package gate decides who gets the site's data from a listener without a login: root, the user of this process, and
// the users of this host who could read the source themselves. Nobody on another host does, nor anybody about whom
// the answer is unknown.
package gate

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/peer"
	"zodbrepl/internal/sys/timeout"
)

// Source is what a listener reads for one database. Empty values are left out.
type Source struct {
	Data         string   // the Data.fs of the database, whose owner is admitted; it need not be read
	Files        []string // files and directories
	Repositories []site.Address
	// HasNeighbours: other sites' users are on this host, so not even the names of its targets are public.
	HasNeighbours bool
}

// Gate guards the sources of a listener. Several goroutines may use it at once.
type Gate struct {
	Sources []Source
	wary    timeout.Wary
}

// diskLimit is how long the disks of the sources may take to answer.
const diskLimit = 5 * time.Second

// Admit returns nil if the peer of a connection may read all sources now, and else the reason.
func (g *Gate) Admit(ctx context.Context, conn net.Conn) error {
	uid, err := peer.UID(conn)
	if err != nil || uid == 0 || int(uid) == os.Geteuid() {
		return err
	}

	limit := timeout.Limit{Where: timeout.Path("the disk of the database"), After: diskLimit}
	return g.wary.Do(ctx, limit, func() error {
		account := accountOf(uid)
		isDenied := func(s Source) bool { return !s.isReadableBy(account) }
		if len(g.Sources) == 0 || slices.ContainsFunc(g.Sources, isDenied) {
			return fmt.Errorf("the user %d may not read the files of the database", uid)
		}
		return nil
	})
}

func (s Source) isReadableBy(account durable.Account) bool {
	if fi, err := os.Stat(s.Data); err == nil && fi.Sys().(*syscall.Stat_t).Uid == account.UID {
		return true
	}

	paths := slices.DeleteFunc(slices.Clone(s.Files), func(path string) bool { return path == "" })
	for _, repository := range s.Repositories {
		switch {
		case repository.Name == "":
		case repository.Local() == "": // it is read with the keys of this process
			return false
		default:
			paths = append(paths, repository.Local())
		}
	}
	return len(paths) > 0 && !slices.ContainsFunc(paths, func(path string) bool { return !account.MayRead(path) })
}

// accountOf returns a user with the groups that /etc/passwd and /etc/group give it.
func accountOf(uid uint32) durable.Account {
	account := durable.Account{UID: uid}
	u, err := user.LookupId(fmt.Sprint(uid))
	if err != nil {
		return account
	}
	groups, _ := u.GroupIds() // fewer groups admit to less
	for _, group := range groups {
		if gid, err := strconv.ParseUint(group, 10, 32); err == nil {
			account.Groups = append(account.Groups, uint32(gid))
		}
	}
	return account
}
