package main

import (
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/repo/legacy"
)

// deprecations walks the schemas along legacy.ResultKeys.
type deprecations struct {
	t    *testing.T
	defs object
	root object
	seen map[any]bool // the deprecated properties that the table has, by identity
}

func identity(o object) any { return reflect.ValueOf(o).UnsafePointer() }

// resolve follows references.
func (d deprecations) resolve(schema object) object {
	if ref, ok := schema["$ref"].(string); ok {
		return d.resolve(d.defs[path.Base(ref)].(object))
	}
	return schema
}

// properties returns those of an object, or of the objects of a list.
func (d deprecations) properties(schema object) object {
	if items, ok := d.resolve(schema)["items"].(object); ok {
		return d.properties(items)
	}
	properties, _ := d.resolve(schema)["properties"].(object)
	return properties
}

// find returns the schema of one of today's values.
func (d deprecations) find(schema object, from, where string) object {
	if strings.HasPrefix(from, "/") {
		schema, from = d.root, from[1:]
	}
	for name := range strings.FieldsSeq(strings.ReplaceAll(from, ".", " ")) {
		schema, _ = d.properties(schema)[name].(object)
		require.NotNil(d.t, schema, "%s: today's result has no %s", where, from)
		require.Nil(d.t, schema["deprecated"], "%s: today's result has no %s", where, from)
	}
	return schema
}

// compare checks the keys that the table writes into the object old, from the object today.
func (d deprecations) compare(old, today object, keys []legacy.ResultKey, where string) {
	for _, k := range keys {
		where := where + "." + k.Name
		if k.From == "" {
			kept := d.find(today, k.Name, where)
			d.compare(kept, kept, k.Inside, where)
			continue
		}
		from := d.find(today, k.From, where)
		property, _ := d.properties(old)[k.Name].(object)
		require.Equal(d.t, true, property["deprecated"], "%s is not deprecated in docs/schema", where)
		require.Contains(d.t, property["description"], strings.TrimPrefix(k.From, "/"), where)
		want := d.resolve(from)["type"]
		if k.Type != "" {
			want = k.Type
		}
		require.Equal(d.t, want, d.resolve(property)["type"], where)
		d.seen[identity(property)] = true
		d.compare(property, from, k.Inside, where)
	}
}

func (d deprecations) requireSeen(schema object, where string) {
	if schema["deprecated"] != nil {
		require.True(d.t, d.seen[identity(schema)], "%s is deprecated, and not in legacy.ResultKeys", where)
	}
	for key, value := range schema {
		if inner, ok := value.(object); ok {
			d.requireSeen(inner, where+"/"+key)
		}
	}
}

func TestTheDeprecatedKeysOfTheSchemasAreThoseOfTheFirstRelease(t *testing.T) {
	files := readSchemas(t)
	d := deprecations{t: t, defs: files[shared].(object)["$defs"].(object), seen: map[any]bool{}}
	var compared []string
	for command, results := range documents {
		for i, result := range results {
			name := ui.DocumentOf(result)
			if command == "healthz" { // package monitor encodes it
				name = command
			}
			if name == "" {
				continue
			}
			if d.root = files[command+".json"].(object); len(results) > 1 {
				d.root = d.root["oneOf"].([]any)[i].(object)
			}
			d.compare(d.root, d.root, legacy.ResultKeys()[name], name)
			compared = append(compared, name)
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(legacy.ResultKeys())), compared)
	d.requireSeen(d.defs, shared)
}
