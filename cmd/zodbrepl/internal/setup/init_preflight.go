package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/restore/monitor"
)

// DataOwner is the account that owns a Data.fs, or the directory of one that is missing.
type DataOwner struct {
	File    fs.FileInfo
	Name    string     // or its number
	account *user.User // nil: it is not in /etc/passwd
}

func DataOwnerOf(fi fs.FileInfo) DataOwner {
	o := DataOwner{File: fi, Name: fmt.Sprint(UidOf(fi))}
	if u, err := user.LookupId(o.Name); err == nil {
		o.Name, o.account = u.Username, u
	}
	return o
}

// IsImpersonated reports whether root works for this account.
func (o DataOwner) IsImpersonated() bool { return os.Geteuid() == 0 && UidOf(o.File) != 0 }

// retryIfDenied calls f, and again as this account if root is denied, as on NFS with root_squash.
func (o DataOwner) retryIfDenied(f func() error) error {
	err := f()
	if errors.Is(err, fs.ErrPermission) && o.IsImpersonated() {
		_ = kernel.RunAs(o.Credential(), func() { err = f() }) // or else root's error stands
	}
	return err
}

// Credential returns the ids of the account. One that is not known gets only the group of its file, and never root's,
// which a chown of the user alone leaves behind.
func (o DataOwner) Credential() *syscall.Credential {
	c := &syscall.Credential{Uid: UidOf(o.File), Gid: o.File.Sys().(*syscall.Stat_t).Gid}
	if c.Gid == 0 {
		c.Gid = c.Uid
	}
	if o.account == nil {
		return c
	}
	groups, _ := o.account.GroupIds() // with fewer groups, the preflight is only stricter
	for _, group := range append(groups, o.account.Gid) {
		if id, err := strconv.ParseUint(group, 10, 32); err == nil {
			c.Gid, c.Groups = uint32(id), append(c.Groups, uint32(id))
		}
	}
	return c
}

// Environment returns that of a process of the account: without root's secrets, SSH keys and agent.
func (o DataOwner) Environment() []string {
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !strings.HasPrefix(name, "ZODBREPL_") && !app.HasWord("PATH TZ AWS_ENDPOINT_URL AWS_ENDPOINT_URL_S3 "+
			"AWS_REGION AWS_DEFAULT_REGION AWS_CA_BUNDLE AWS_EC2_METADATA_DISABLED", name)
	})
	if o.account != nil {
		env = append(env, "HOME="+o.account.HomeDir, "USER="+o.Name)
	}
	return env
}

// preflight runs check --preflight for each database.
func (s *Setup) preflight(ctx context.Context) error {
	for _, p := range s.Databases[0].pathSettings() {
		if variable := "ZODBREPL_" + strings.ToUpper(p.name); os.Getenv(variable) != "" {
			s.warn("%s is set, and overrides the configuration, also in the preflight", variable)
		}
	}
	for _, db := range s.Databases {
		if err := db.preflight(ctx, s.Config); err != nil {
			db.Level = monitor.Unknown
			db.Findings = []monitor.Finding{{Level: db.Level, Text: "the preflight did not run: " + err.Error(),
				Next: "make sure that the user " + db.Account + " may run zodbrepl and read the configuration"}}
		}
		s.Level = monitor.Worst(s.Level, db.Level)
	}
	return ctx.Err()
}

// preflight starts a process, because only a process of the owner shows what the owner may do: with the
// configuration, the directories and the SSH keys.
func (db *InitDatabase) preflight(ctx context.Context, config string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "check", "--preflight", "--json", "--config", config,
		"--storage", db.Name)
	cmd.Args[0], db.Account = "zodbrepl", strconv.Itoa(os.Geteuid())
	if db.Owner.IsImpersonated() {
		// A session of its own keeps that account away from root's terminal.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: db.Owner.Credential(), Setsid: true}
		cmd.Dir, cmd.Env, db.Account = "/", db.Owner.Environment(), db.Owner.Name
	} else if u, err := user.LookupId(db.Account); err == nil {
		db.Account = u.Username
	}
	out, err := cmd.Output()
	if len(out) == 0 && err != nil {
		return err
	}
	var result struct {
		Level    string
		TakeOver bool `json:"needs_take_over"`
		Findings []struct{ Level, Finding, Remedy string }
	}
	if json.Unmarshal(out, &result) != nil {
		failure, _, _ := strings.Cut(string(out), "\n")
		return fmt.Errorf("check printed: %s", failure)
	}
	db.Level = levelNamed(result.Level)
	for _, f := range result.Findings {
		db.Findings = append(db.Findings, monitor.Finding{Level: levelNamed(f.Level), Text: f.Finding, Next: f.Remedy})
	}
	// If that is the only problem, the host is set up, and the rest is the operator's decision. The gravest is first.
	db.takeOver = result.TakeOver && db.Level == monitor.Critical &&
		!slices.ContainsFunc(db.Findings[1:], func(f monitor.Finding) bool { return f.Level > monitor.Warning })
	if db.takeOver {
		db.Level, db.Findings[0].Level = monitor.Warning, monitor.Warning
	}
	return nil
}

func levelNamed(name string) monitor.Level {
	for level := range monitor.Unknown {
		if level.String() == name {
			return level
		}
	}
	return monitor.Unknown
}
