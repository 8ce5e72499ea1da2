package main

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/restore"
	"zodbrepl/transport"
)

// atFlag returns the option --at. withoutIt completes the sentence "Without it, ...".
func atFlag(p *string, withoutIt string) cli.Flag {
	return textFlag(p, "at", "", "the `MOMENT`: a tid; a time in UTC such as 2024-03-01 or \"2024-03-01 10:30\"; an "+
		"RFC 3339 time; yesterday; latest. Without it, "+withoutIt)
}

// withMoment calls do with the repository and the moment that a value of --at names.
func (c *common) withMoment(ctx context.Context, at string, out *console,
	do func(source backend.Place, at restore.Moment) error) error {
	m, err := restore.ParseMoment(at)
	if err != nil {
		return err
	}
	source, err := c.open(c.repository, out.logger())
	if err != nil {
		return err
	}
	defer source.Close()
	return do(source, m)
}

// otherCopies returns the paths and URLs of the other repositories that hold this database's backups.
func (c *common) otherCopies() (copies []string) {
	var all []string
	if dir := transport.LocalDir(c.repository); c.file != nil {
		s, _ := c.file.storage(c.storage) // it was read a moment ago
		all = slices.Concat(s.Settings["targets"].Values, s.Settings["from"].Values)
	} else if dir != "" {
		all = hints.Targets(context.Background(), backend.Dir(dir))
	}
	seen := []string{transport.TargetName(c.repository)}
	for _, where := range all {
		if name := transport.TargetName(where); !slices.Contains(seen, name) {
			copies, seen = append(copies, where), append(seen, name)
		}
	}
	return copies
}
