package ui

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestANextStepHasALineForEachAlternative(t *testing.T) {
	for _, c := range []struct {
		name, next string
		want       []string
	}{
		{"no step", "", nil},
		{"one action", "start watch", []string{"start watch"}},
		{"apostrophes quote nothing", "check the master's disk\ncheck the standbys' disks",
			[]string{"check the master's disk", "check the standbys' disks"}},
		{"a line break in a path begins no line", fault.Stepf("mount %s\nor wait", "/it's\nremove it").String(),
			[]string{`mount '/it'\''s'$'\n''remove it'`, "or wait"}},
		{"nor one in an argument", fault.Run("list", "-r", "a\nb").String(), []string{`zodbrepl list -r 'a'$'\n''b'`}},
		{"a terminal gets no commands", "a\rb\x1b", []string{`a\x0db\x1b`}},
	} {
		t.Run(c.name, func(t *testing.T) { require.Equal(t, c.want, NextLines(c.next)) })
	}
}
