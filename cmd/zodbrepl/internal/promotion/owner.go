package promotion

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/standby"
	"zodbrepl/transport/encrypted"
)

// promote is standby.Promote for a repository at from. If root may not read it, as on NFS with root_squash, a process
// of the owner of Data.fs promotes the node. Hooks and --exec still run as root.
func promote(ctx context.Context, p standby.PromoteOptions, from site.Address, copies site.Copies) (
	standby.PromoteResult, error) {
	res, refusal := standby.Promote(ctx, p)
	if !errors.Is(refusal, fault.Refused) || !errors.Is(refusal, fs.ErrPermission) || from.IsURL && from.Dir == "" {
		return res, refusal
	}
	fi, err := os.Stat(p.Data)
	if err != nil || !app.OwnerOf(fi).IsImpersonated() {
		return res, refusal
	}
	p.Log.Info("root may not read the repository: continuing as the owner of Data.fs", "repository", p.Source)
	if res, err = promoteAs(ctx, app.OwnerOf(fi), p, from, copies); err != nil {
		return res, fault.New(nil, "promote as the owner of Data.fs has failed too (%v)", err).Because(refusal)
	}
	if p.Exec != "" && !p.DryRun {
		p.Source = nil
		p.Backups = nil
		p.Copies = nil
		_, err = standby.Promote(ctx, p)
	}
	return res, err
}

// targetsVariable returns the value of the variable that has the copies of other hosts as targets.
func targetsVariable(copies site.Copies) string {
	targets := []string{}
	for _, c := range copies.Of(^site.Own) {
		targets = append(targets, site.Absolute(c.String()))
	}
	b, _ := json.Marshal(targets) // of strings
	return string(b)
}

// promoteAs starts a process, because the ids of this one cannot be changed back while a thread hangs in a mount.
// That process reads no configuration: it gets the other copies as its targets.
func promoteAs(ctx context.Context, owner app.Owner, p standby.PromoteOptions, from site.Address,
	copies site.Copies) (res standby.PromoteResult, err error) {
	key, isPiped, _ := encrypted.FromPipe(from.Key) // it has opened the repository
	if isPiped {
		from = from.WithoutKey().WithKey("/dev/stdin")
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "promote", "--json", "--data", p.Data,
		"--from", site.Absolute(from.String()), "--before=", "--after=", "--drain-limit", p.DrainLimit.String(),
		"--wait", p.Wait.String(), fmt.Sprint("--most-advanced=", p.MostAdvanced), fmt.Sprint("--dry-run=", p.DryRun),
		fmt.Sprint("--ignore-later-formats=", p.IgnoreLaterFormats),
		fmt.Sprint("--invalidation-queue-size=", p.QueueSize))
	if p.Blobs != "" {
		cmd.Args = append(cmd.Args, "--blobs", site.Absolute(p.Blobs))
	}
	if !p.MustRead {
		cmd.Args = append(cmd.Args, "--outage-limit", p.OutageLimit.String())
	}
	cmd.Args[0] = "zodbrepl"
	cmd.Dir = "/"
	cmd.Env = slices.DeleteFunc(owner.Environment(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, app.VariablePrefix) && name != app.NowVariable
	})
	cmd.Env = append(cmd.Env, nodename.Variables(ctx)...)
	cmd.Env = append(cmd.Env, app.VariablePrefix+"TARGETS="+targetsVariable(copies))
	// A session of its own, and a pipe for its messages, keep that account away from root's terminal.
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: owner.Credential(), Setsid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var said strings.Builder
	cmd.Stdin = bytes.NewReader(key)
	cmd.Stderr = &said
	out, err := cmd.Output()
	for line := range strings.Lines(said.String()) {
		p.Log.Warn("promote as the owner of Data.fs reports", "reason", strings.TrimSpace(line))
	}
	if err == nil {
		err = json.Unmarshal(out, &res)
	}
	return res, err
}
