package app

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

// Owner is the account that owns a Data.fs, or the directory of one that is missing.
type Owner struct {
	File    fs.FileInfo
	Name    string     // or its number
	Account *user.User // nil: it is not in /etc/passwd
}

// OwnerOf returns the account that owns a file.
func OwnerOf(fi fs.FileInfo) Owner {
	o := Owner{File: fi, Name: fmt.Sprint(UIDOf(fi))}
	if u, err := user.LookupId(o.Name); err == nil {
		o.Name, o.Account = u.Username, u
	}
	return o
}

// IsImpersonated reports whether root works for this account.
func (o Owner) IsImpersonated() bool { return os.Geteuid() == 0 && UIDOf(o.File) != 0 }

// RetryIfDenied calls f, and again as this account if root is denied, as on NFS with root_squash.
func (o Owner) RetryIfDenied(f func() error) error {
	err := f()
	if errors.Is(err, fs.ErrPermission) && o.IsImpersonated() {
		_ = kernel.RunAs(o.Credential(), func() { err = f() }) // or else root's error stands
	}
	return err
}

// Credential returns the ids of the account. One that is not known gets only the group of its file, and never root's,
// which a chown of the user alone leaves behind.
func (o Owner) Credential() *syscall.Credential {
	c := &syscall.Credential{Uid: UIDOf(o.File), Gid: o.File.Sys().(*syscall.Stat_t).Gid}
	if c.Gid == 0 {
		c.Gid = c.Uid
	}
	if o.Account == nil {
		return c
	}
	groups, _ := o.Account.GroupIds() // with fewer groups, the preflight is only stricter
	for _, group := range append(groups, o.Account.Gid) {
		if id, err := strconv.ParseUint(group, 10, 32); err == nil {
			c.Gid, c.Groups = uint32(id), append(c.Groups, uint32(id))
		}
	}
	return c
}

// Environment returns that of a process of the account: without root's secrets, SSH keys and agent.
func (o Owner) Environment() []string {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !strings.HasPrefix(name, "ZODBREPL_") && !HasWord("PATH TZ AWS_ENDPOINT_URL AWS_ENDPOINT_URL_S3 "+
			"AWS_REGION AWS_DEFAULT_REGION AWS_CA_BUNDLE AWS_EC2_METADATA_DISABLED", name)
	})
	if o.Account != nil {
		env = append(env, "HOME="+o.Account.HomeDir, "USER="+o.Name)
	}
	return env
}

// UIDOf returns the user id of the owner of a file.
func UIDOf(fi fs.FileInfo) uint32 { return fi.Sys().(*syscall.Stat_t).Uid }

// MayRead returns an error if root works for this account, and the account cannot open a file.
func (o Owner) MayRead(path string) (err error) {
	if o.IsImpersonated() {
		_ = kernel.RunAs(o.Credential(), func() { err = unix.Access(path, unix.R_OK) }) // some containers forbid it
	}
	if err != nil {
		return fmt.Errorf("the user %s cannot read %s: %w", o.Name, path, err)
	}
	return nil
}
