package restore

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

//go:embed drill_open.py
var openScript []byte

// The exit codes of the script.
const (
	lacksZODB  = 3
	unreadable = 4
)

// open lets the Python of the site open a recovered Data.fs, if one is given. A Data.fs that it cannot read is
// fault.Corrupt. Any other error proves nothing about the repository. Only the newest moment is unpickled: the master
// may have repaired an object since an earlier one.
func (d *drill) open(ctx context.Context, data string, isNewest bool, m *repository.DrilledMoment) error {
	if d.Python == "" {
		return nil
	}
	script := filepath.Join(filepath.Dir(data), "open.py") // with -c, the interpreter of a buildout takes no argument
	if err := durable.WriteFile(script, data, openScript); err != nil {
		return err
	}
	var out, said bytes.Buffer
	cmd := exec.CommandContext(ctx, d.Python, script, data)
	if isNewest {
		cmd.Args = append(cmd.Args, "unpickle")
	}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &said, time.Second
	err := cmd.Run()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var because error
	if text := strings.TrimSpace(said.String()); text != "" {
		because = errors.New(text)
	}
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
	case exit != nil && exit.ExitCode() == unreadable:
		return fault.New(fault.Corrupt, "ZODB cannot read the recovered Data.fs").Because(because).
			Remedy("recover the Data.fs to examine it with the same Python: %s", fault.Run("recover"))
	case exit != nil && exit.ExitCode() == lacksZODB:
		return fault.New(nil, "%s has no ZODB", d.Python).Because(because).
			Remedy("give the Python of the site with --python, for instance bin/zopepy of a buildout")
	default:
		return fault.New(nil, "the Data.fs could not be opened with %s", d.Python).Because(errors.Join(err, because)).
			Remedy("give the Python of the site with --python")
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n") // modules may print when they are imported
	result, missing, _ := strings.Cut(lines[len(lines)-1], "; missing classes ")
	var objects int64
	if _, err := fmt.Sscan(result, &objects); err != nil {
		return fmt.Errorf("unexpected output of %s: %.200q: %w", d.Python, out.String(), err)
	}
	if objects != m.Objects {
		return fault.New(fault.Corrupt, "ZODB finds %d objects in the recovered Data.fs, but zodbrepl finds %d",
			objects, m.Objects).Remedy("report this as a bug in zodbrepl")
	}
	_, m.OpenedBy, _ = strings.Cut(result, " ")
	m.MissingClasses, _ = strconv.ParseInt(missing, 10, 64) // none are named if there are none
	return nil
}
