package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-runewidth"

	"zodbrepl/filestorage"
	"zodbrepl/internal/text/plain"
)

// TerminalWidth is the number of columns that a table may take at a terminal.
const TerminalWidth = 100

// TableStyle prints the rows of a table. A script gets every column, and exact times. A terminal gets the columns
// that people need, and times in seconds on the clock of this host.
type TableStyle struct{ IsTerminal bool }

// Detail is a cell that a terminal does not get.
type Detail struct{ Cell any }

// Row writes cells for a tabwriter.
func (s TableStyle) Row(w io.Writer, cells ...any) {
	fmt.Fprintln(w, strings.Join(s.texts(cells), "\t"))
}

func (s TableStyle) texts(cells []any) (texts []string) {
	for _, cell := range cells {
		if d, isDetail := cell.(Detail); isDetail && s.IsTerminal {
			continue
		} else if isDetail {
			cell = d.Cell
		}
		texts = append(texts, plain.Line(fmt.Sprint(cell)))
	}
	return texts
}

func (s TableStyle) Time(t time.Time) string {
	if s.IsTerminal && !t.IsZero() {
		return LocalTime(t)
	}
	return TimeText(t)
}

func (s TableStyle) TIDTime(tid filestorage.TID) string {
	if tid == 0 {
		return TIDTimeText(tid)
	}
	return s.Time(tid.Time())
}

// Table aligns rows. At a terminal it shortens the last column to fit.
type Table struct {
	TableStyle
	W      io.Writer
	rows   [][]string
	widths map[int]int // of the columns of the parts that are printed
	// IsRight has the columns that are aligned to the right, and KeepsLast the last one whole.
	IsRight   []int
	KeepsLast bool
}

// NewTable returns an empty table for the standard output.
func (c *Console) NewTable() *Table {
	return &Table{TableStyle: TableStyle{IsTerminal(c.Stdout)}, W: c.ResultWriter()}
}

// widestCell is the width beyond which a cell shifts only its own row.
const widestCell = 32

func (t *Table) Add(cells ...any) { t.rows = append(t.rows, t.texts(cells)) }

// Flush prints the rows so far.
func (t *Table) Flush() error {
	err := t.FlushPart()
	t.widths = nil
	return err
}

// FlushPart is Flush for a table that goes on: the columns of its later rows are at least as wide.
func (t *Table) FlushPart() error {
	if t.widths == nil {
		t.widths = map[int]int{}
	}
	widths := t.widths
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
			if slices.Contains(t.IsRight, i) {
				cell = runewidth.FillLeft(cell, widths[i])
			}
			line += runewidth.FillRight(cell, widths[i]) + "  "
		}
		if t.IsTerminal && !t.KeepsLast {
			last = runewidth.Truncate(last, max(TerminalWidth-runewidth.StringWidth(line), 12), "...")
		}
		text.WriteString(strings.TrimRight(line+last, " ") + "\n")
	}
	t.rows = nil
	_, err := io.WriteString(t.W, text.String())
	return err
}
