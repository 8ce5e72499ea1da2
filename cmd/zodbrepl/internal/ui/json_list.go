package ui

import (
	"bytes"
	"io"
	"strings"
)

// ListDocument prints a result as PrintDocument does, but begins with one of its lists, whose elements it prints as
// they are found.
type ListDocument[T any] struct {
	W   io.Writer
	Key string // of the list

	hasBegun bool
}

func (d *ListDocument[T]) beginning() string { return "{\n  \"" + d.Key + "\": [" }

// Add prints the next elements of the list.
func (d *ListDocument[T]) Add(elements []T) error {
	if len(elements) == 0 {
		return nil
	}
	var text bytes.Buffer
	if err := PrintDocument(&text, elements); err != nil {
		return err
	}

	list := strings.TrimSuffix(strings.TrimPrefix(text.String(), "["), "\n]\n")
	list = strings.ReplaceAll(list, "\n", "\n  ") // no string of JSON has a newline
	before := ","
	if !d.hasBegun {
		before = d.beginning()
	}
	d.hasBegun = true
	_, err := io.WriteString(d.W, before+list)
	return err
}

// End prints the rest of the result. That has further keys, and its list is omitted, or empty and the first key.
func (d *ListDocument[T]) End(result any) error {
	if !d.hasBegun {
		return PrintDocument(d.W, result)
	}
	var text bytes.Buffer
	if err := PrintDocument(&text, result); err != nil {
		return err
	}

	rest := strings.TrimPrefix(text.String(), d.beginning()+"],")
	_, err := io.WriteString(d.W, "\n  ],"+strings.TrimPrefix(rest, "{"))
	return err
}
