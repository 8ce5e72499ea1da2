package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/plain"
)

// terminalWidth is the number of columns that a table may take at a terminal.
const terminalWidth = 100

// tableStyle prints the rows of a table. A script gets every column, and exact times. A terminal gets the columns
// that people need, and times in seconds on the clock of this host.
type tableStyle struct{ isTerminal bool }

// detail is a cell that a terminal does not get.
type detail struct{ cell any }

// row writes cells for a tabwriter.
func (s tableStyle) row(w io.Writer, cells ...any) {
	var texts []string
	for _, cell := range cells {
		if d, isDetail := cell.(detail); isDetail && s.isTerminal {
			continue
		} else if isDetail {
			cell = d.cell
		}
		texts = append(texts, plain.Line(fmt.Sprint(cell)))
	}
	fmt.Fprintln(w, strings.Join(texts, "\t"))
}

func (s tableStyle) time(t time.Time) string {
	if s.isTerminal && !t.IsZero() {
		return localTime(t)
	}
	return timeText(t)
}

func (s tableStyle) tidTime(tid filestorage.TID) string {
	if tid == 0 {
		return tidTimeText(tid)
	}
	return s.time(tid.Time())
}
