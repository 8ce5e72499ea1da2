package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-runewidth"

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
	fmt.Fprintln(w, strings.Join(s.texts(cells), "\t"))
}

func (s tableStyle) texts(cells []any) (texts []string) {
	for _, cell := range cells {
		if d, isDetail := cell.(detail); isDetail && s.isTerminal {
			continue
		} else if isDetail {
			cell = d.cell
		}
		texts = append(texts, plain.Line(fmt.Sprint(cell)))
	}
	return texts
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

// table aligns rows. At a terminal it shortens the last column to fit.
type table struct {
	tableStyle
	w    io.Writer
	rows [][]string
	// isRight has the columns that are aligned to the right, and keepsLast the last one whole.
	isRight   []int
	keepsLast bool
}

func (c *console) newTable() *table {
	return &table{tableStyle: tableStyle{isTerminal(c.stdout)}, w: c.resultWriter()}
}

// widestCell is the width beyond which a cell shifts only its own row.
const widestCell = 32

func (t *table) add(cells ...any) { t.rows = append(t.rows, t.texts(cells)) }

// flush prints the rows so far.
func (t *table) flush() error {
	widths := map[int]int{}
	for _, row := range t.rows {
		for i, cell := range row {
			if n := runewidth.StringWidth(cell); n <= widestCell {
				widths[i] = max(widths[i], n)
			}
		}
	}
	var text strings.Builder
	for _, row := range t.rows {
		line, last := "", row[len(row)-1]
		for i, cell := range row[:len(row)-1] {
			if slices.Contains(t.isRight, i) {
				cell = runewidth.FillLeft(cell, widths[i])
			}
			line += runewidth.FillRight(cell, widths[i]) + "  "
		}
		if t.isTerminal && !t.keepsLast {
			last = runewidth.Truncate(last, max(terminalWidth-runewidth.StringWidth(line), 12), "...")
		}
		text.WriteString(strings.TrimRight(line+last, " ") + "\n")
	}
	t.rows = nil
	_, err := io.WriteString(t.w, text.String())
	return err
}
