package fault

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoinedErrorsMakeOneLine(t *testing.T) {
	for want, err := range map[string]error{
		"one":              errors.New("one"),
		"read: one; two":   New(nil, "read").Because(errors.Join(errors.New("one"), errors.New("two"))),
		`a\x0aname; other`: errors.Join(errors.New("a\nname"), errors.New("other")),
	} {
		require.Equal(t, want, Line(err))
	}
}
