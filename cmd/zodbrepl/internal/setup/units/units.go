// Package units makes systemd run zodbrepl@NAME for each database, in place of the released units that do its jobs.
//
// [Systemd.Survey] only reads. [Systemd.Start] may be repeated after a crash at any point: it stores what the old
// units were given, and enables the service, before it disables them.
package units

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// Systemd is the service manager of a host.
type Systemd struct {
	Root      string // the directory that has etc, run and usr
	Systemctl func(ctx context.Context, args ...string) (stdout string, err error)

	// SiteDir is the directory of the named site whose services are meant; "": they are the default site's. The timers
	// for all databases, and the EnvironmentFile of the template, belong to the default site.
	SiteDir string
}

// EnvironmentFile is the name of the file beside a configuration that has variables for its units.
const EnvironmentFile = "environment"

// siteEnvironment returns the assignments that replace the EnvironmentFile of the template, which may have the access
// key of the default site.
func (s Systemd) siteEnvironment() []assignment {
	if s.SiteDir == "" {
		return nil
	}
	own := "-" + escaped(filepath.Join(s.SiteDir, EnvironmentFile))
	return []assignment{{name: "EnvironmentFile"}, {name: "EnvironmentFile", value: own}}
}

// OfHost returns the service manager of this host.
func OfHost() Systemd { return Systemd{Root: "/", Systemctl: systemctl} }

func systemctl(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // only ctx ends it, not Ctrl-C
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(strings.Join(strings.Fields(string(exit.Stderr)), " "))
	}
	if err != nil {
		return "", fault.New(nil, "systemctl %s", strings.Join(args, " ")).Because(err)
	}
	return string(out), nil
}

// Has reports whether systemd runs this host, and has a unit file of this name.
func (s Systemd) Has(file string) bool {
	exists := func(path ...string) bool {
		_, err := os.Stat(filepath.Join(s.Root, filepath.Join(path...)))
		return err == nil
	}
	return exists("run/systemd/system") && slices.ContainsFunc([]string{"etc", "usr/local/lib", "usr/lib", "lib"},
		func(dir string) bool { return exists(dir, "systemd/system", file) })
}

// Template is the unit file of the service.
const Template = "zodbrepl@.service"

// Name returns the unit of the service for a database.
func Name(database string) string { return "zodbrepl@" + database + ".service" }

// Service is what the unit of a database needs.
type Service struct {
	Database    string
	User, Group string   // Group is "" for that of the user
	Env         []string // NAME=value
	Reads       []string // files, without symbolic links
	Writes      []string // directories, likewise
	Earlier     Earlier
}

// Start gives each service its settings, ends the old units, and starts the services. It returns the files that it has
// written, also with an error.
func (s Systemd) Start(ctx context.Context, services []Service, old []string) (written []string, err error) {
	var names, changed []string
	for _, service := range services {
		files, err := s.writeDropIns(service)
		written = append(written, files...)
		if err != nil {
			return written, err
		}
		names = append(names, Name(service.Database))
		if len(files) > 0 {
			changed = append(changed, Name(service.Database))
		}
	}

	steps := [][]string{{"daemon-reload"}, append([]string{"enable"}, names...)}
	if len(old) > 0 {
		steps = append(steps, append([]string{"disable", "--now"}, old...))
	}
	if len(changed) > 0 {
		steps = append(steps, append([]string{"try-restart"}, changed...))
	}
	for _, step := range append(steps, append([]string{"start"}, names...)) {
		crashpoint.At(ctx, "init: before systemctl")
		// Ctrl-C must not leave the host between the old units and the new one.
		if _, err := s.Systemctl(context.WithoutCancel(ctx), step...); err != nil {
			return written, fault.New(nil, "").Because(err).
				Remedy("read the log, correct the problem, and run init again: journalctl -u %s", names[0])
		}
	}
	return written, nil
}

// The drop-ins of a service. The settings of the old unit come later, and so take precedence.
const (
	ownDropIn       = "10-init.conf"
	convertedDropIn = "20-converted.conf"
)

func (s Systemd) dropInDir(database string) string {
	return filepath.Join(s.Root, "etc/systemd/system", Name(database)+".d")
}

func (s Systemd) writeDropIns(service Service) (written []string, err error) {
	dir := s.dropInDir(service.Database)
	service.Writes = s.existing(service.Writes)
	for _, file := range []struct {
		name, text string
		isSecret   bool
	}{
		{ownDropIn, service.dropIn(s.siteEnvironment()...), false},
		{convertedDropIn, service.Earlier.dropIn, true}, // it may have an access key
	} {
		path := filepath.Join(dir, file.name)
		old, _ := os.ReadFile(path) // the write reports a problem
		isConverted := file.name == convertedDropIn && file.text == ""
		if isConverted || string(old) == file.text {
			continue
		}

		switch err = durable.MakeDirs(dir); {
		case err != nil:
		case file.text == "":
			err = durable.Remove(path)
		case file.isSecret:
			err = durable.WriteFile(path, path, []byte(file.text))
		default:
			err = durable.WritePublic(path, []byte(file.text))
		}
		if err != nil {
			return written, fault.Unwritable(path, err, "run init again")
		}
		written = append(written, path)
	}
	return written, nil
}

// existing replaces each missing directory by the nearest one above it, in which the service can then create it.
// systemd ignores a missing path in ReadWritePaths, and looks at it only when the unit starts.
func (s Systemd) existing(dirs []string) (all []string) {
	isMissing := func(dir string) bool {
		_, err := os.Stat(filepath.Join(s.Root, dir))
		return errors.Is(err, os.ErrNotExist)
	}
	for _, dir := range dirs {
		for isMissing(dir) && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
		}
		all = append(all, dir)
	}
	return all
}

// dropIn returns the settings in which a service differs from the template, "" if there are none.
func (s Service) dropIn(ofSite ...assignment) string {
	var lines []string
	for _, a := range ofSite {
		lines = append(lines, a.name+"="+a.value)
	}
	if s.User != "zope" {
		lines = append(lines, "User="+escaped(s.User))
	}
	if s.Group != "" {
		lines = append(lines, "Group="+escaped(s.Group))
	}
	for _, variable := range s.Env {
		lines = append(lines, "Environment="+quoted(variable))
	}
	isHidden := func(path string) bool { return isBelow(filepath.Dir(path), "/tmp /var/tmp") }
	if slices.ContainsFunc(slices.Concat(s.Reads, s.Writes), isHidden) {
		lines = append(lines, "PrivateTmp=no")
	}
	for _, dir := range s.Writes {
		line := "ReadWritePaths=" + quoted("-"+dir)
		// Each line makes a mount point, which cannot be renamed, and across which no file can be moved.
		isCovered := slices.ContainsFunc(s.Writes, func(above string) bool {
			return isBelow(above, readOnly) && strings.HasPrefix(dir, above+"/")
		})
		if isBelow(dir, readOnly) && !isCovered && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if lines == nil {
		return ""
	}
	return "# zodbrepl init --start replaces this file. For your own settings, use systemctl edit.\n[Service]\n" +
		strings.Join(lines, "\n") + "\n"
}

// readOnly are the directories that the template protects.
const readOnly = "/home /root /run/user /usr /etc /boot"

func isBelow(path, dirs string) bool {
	return slices.ContainsFunc(strings.Fields(dirs), func(dir string) bool {
		return strings.HasPrefix(path+"/", dir+"/")
	})
}

var escapes = strings.NewReplacer("%", "%%", `\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

func escaped(text string) string { return escapes.Replace(text) }

func quoted(text string) string { return `"` + escaped(text) + `"` }
