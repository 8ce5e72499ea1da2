package main

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
)

// schema is the part of JSON Schema that docs/schema uses.
type schema struct {
	Ref          string             `json:"$ref"`
	Defs         map[string]*schema `json:"$defs"`
	Type, Format string
	Enum         []string
	Required     []string
	Properties   map[string]*schema
	Items        *schema
	OneOf        []*schema
}

// schemas records every key of docs/schema by its path in the document: the names of the definitions are not part of
// the interface. TestTheSchemasHaveTheKeysAndTypesOfTheResults compares the schemas with the code.
func (e *extractor) schemas() error {
	files, err := e.files("docs/schema/*.json")
	if err != nil {
		return err
	}
	documents, defs := map[string]*schema{}, map[string]*schema{}
	for name, content := range files {
		var s schema
		if err := json.Unmarshal([]byte(content), &s); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if s.Defs != nil {
			defs = s.Defs
		} else {
			documents[strings.TrimSuffix(name, ".json")] = &s
		}
	}
	for name, s := range documents {
		e.keys(defs, "json "+name+" $", s, nil)
		for i, line := range s.OneOf {
			e.keys(defs, fmt.Sprintf("json %s (line type %d) $", name, i+1), line, nil)
		}
	}
	return nil
}

// keys records a value and everything in it. inside has the enclosing definitions, so that recursion ends.
func (e *extractor) keys(defs map[string]*schema, subject string, s *schema, inside []string) {
	if s == nil {
		return
	}
	for _, property := range []string{s.Type, s.Format} {
		if property != "" {
			e.add(subject, property)
		}
	}
	for _, value := range s.Enum {
		e.add(subject, "may be "+value)
	}
	if s.Ref != "" && !slices.Contains(inside, s.Ref) {
		if def := defs[path.Base(s.Ref)]; def != nil && def.Properties != nil {
			inside = append(slices.Clip(inside), s.Ref)
		}
		e.keys(defs, subject, defs[path.Base(s.Ref)], inside)
	}
	e.keys(defs, subject+"[]", s.Items, inside)
	for key, value := range s.Properties {
		e.keys(defs, subject+"."+key, value, inside)
		if slices.Contains(s.Required, key) {
			e.add(subject+"."+key, "required")
		}
	}
}
