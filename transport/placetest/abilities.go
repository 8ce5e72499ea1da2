package placetest

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// Without returns p without some abilities: it states that, and refuses their methods. It tests the code that must
// ask before it writes.
func Without(p backend.Place, missing backend.Abilities) backend.Place { return without{p, missing} }

type without struct {
	backend.Place
	missing backend.Abilities
}

func (w without) Abilities() backend.Abilities { return backend.AbilitiesOf(w.Place) &^ w.missing }

func (w without) Extend(ctx context.Context, name string, at int64, content []byte) error {
	if err := backend.Require(w, backend.CanAppend, "Extend"); err != nil {
		return err
	}
	return w.Place.Extend(ctx, name, at, content)
}

func (w without) Append(ctx context.Context, name string, at int64, content []byte) error {
	if err := backend.Require(w, backend.CanAppend, "Append"); err != nil {
		return err
	}
	return w.Place.Append(ctx, name, at, content)
}

func (w without) Rename(ctx context.Context, from, to string) error {
	if err := backend.Require(w, backend.CanRename, "Rename"); err != nil {
		return err
	}
	return w.Place.Rename(ctx, from, to)
}

func (w without) Create(ctx context.Context, name string, content []byte) error {
	if err := backend.Require(w, backend.CanCreateExclusively, "Create"); err != nil {
		return err
	}
	return w.Place.Create(ctx, name, content)
}

// needs maps the first word of the name of an operation to the ability that the operation needs.
var needs = map[string]backend.Abilities{"extend": backend.CanAppend, "append": backend.CanAppend,
	"rename": backend.CanRename, "create": backend.CanCreateExclusively, "prove": backend.CanCreateExclusively}

// supported removes the operations for which the place has no ability. contractAbilities tests those.
func supported[T any](p backend.Place, operations map[string]T) map[string]T {
	maps.DeleteFunc(operations, func(name string, _ T) bool {
		verb, _, _ := strings.Cut(name, " ")
		return !backend.AbilitiesOf(p).Has(needs[verb])
	})
	return operations
}

// contractAbilities tests the statement in both directions: an operation works if, and only if, the place states so.
func contractAbilities(t *testing.T, p Place) {
	ctx := t.Context()
	mustWrite(t, p, file, []byte("old"))
	mustWrite(t, p, "from", []byte("old"))
	for _, c := range []struct {
		name string
		do   func() error
	}{
		{"extend", func() error { return p.Extend(ctx, file, 3, []byte("new")) }},
		{"append", func() error { return p.Append(ctx, file, 6, nil) }},
		{"rename", func() error { return p.Rename(ctx, "from", "from.quarantine") }},
		{"create", func() error { return p.Create(ctx, "created", []byte("new")) }},
	} {
		if p.Abilities().Has(needs[c.name]) {
			require.NoError(t, c.do(), "the place states that it can %s", c.name)
			continue
		}
		before := state(t, p)
		require.ErrorIs(t, c.do(), errors.ErrUnsupported, "the place states that it cannot %s", c.name)
		require.Equal(t, before, state(t, p), c.name)
	}
	missing := p.Sub("missing")
	defer missing.Close()
	require.Equal(t, p.Abilities(), backend.AbilitiesOf(missing), "the statement needs no I/O")
}
