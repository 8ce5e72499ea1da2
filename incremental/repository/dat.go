package repository

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// DatLine is a line of repozo's .dat file: the increment's file, its positions and the md5 of its raw bytes.
//
//	path start end md5
//
// Readers use only the base name of the path, after the last slash or backslash: repozo also runs on Windows. This
// package writes only the base name: repozo splits a line on white space, so a directory name with a space would break
// it, and a shipped copy must read the same.
type DatLine struct {
	File       string // base name
	Start, End int64
	MD5        string
}

// Dat is the content of a .dat file: a line for each increment of a chain.
type Dat []DatLine

// DatName returns the name of the .dat of the chain that begins with full.
func DatName(full Stamp) string { return string(full) + layout.DatExt }

func isDatName(name string) bool {
	return strings.HasSuffix(name, layout.DatExt) && name == DatName(StampOf(name)) && name != layout.DatExt
}

// Lists reports whether a file has a line.
func (d Dat) Lists(file string) bool {
	return slices.ContainsFunc(d, func(l DatLine) bool { return l.File == file })
}

// Bytes returns the file.
func (d Dat) Bytes() []byte {
	var b bytes.Buffer
	for _, l := range d {
		b.WriteString(l.String())
	}
	return b.Bytes()
}

// String returns the line with its newline.
func (l DatLine) String() string { return fmt.Sprintf("%s %d %d %s\n", l.File, l.Start, l.End, l.MD5) }

// extent returns the positions and the md5, for messages.
func (l DatLine) extent() string { return fmt.Sprintf("%d to %d, md5 %s", l.Start, l.End, l.MD5) }

// MaxDat is the size up to which a .dat is read without regard to the length of its chain, in bytes.
const MaxDat = 24 << 20

var errLongDat = errors.New("the .dat is too long")

// Bounds of what is read of .dat files. None depends on the length of the history.
const (
	// maxSurplus is the number of lines in all of them beyond those that the stored increments of each chain explain.
	// zodbrepl keeps about 300 bytes for each line.
	maxSurplus = 250_000
	maxDatLine = 8 << 10 // bytes, with the longest path
	maxDatName = 64      // bytes; a stored increment has 30
)

// parseDat parses at most limit lines. bad reports that repozo cannot read them: a path has white space, or a crash
// has cut the last line, which is dropped when it does not parse.
func parseDat(r io.Reader, limit int) (lines Dat, bad bool, err error) {
	br := bufio.NewReaderSize(r, maxDatLine)
	for n := 1; ; n++ {
		text, err := br.ReadSlice('\n')
		cut := err == io.EOF
		switch {
		case cut && len(text) == 0:
			return lines, bad, nil
		case err == bufio.ErrBufferFull:
			return lines, bad, fault.New(fault.Corrupt, "line %d: longer than %d bytes", n, maxDatLine)
		case err != nil && !cut:
			return lines, bad, err
		case n > limit:
			return lines, bad, fault.New(errors.Join(fault.Corrupt, errLongDat), "more than %d lines in the .dat "+
				"files of one repository have no increment", maxSurplus).
				Remedy("move the .dat files of removed chains to another directory")
		}
		line := strings.TrimSuffix(string(text), "\n")
		l, err := parseDatLine(line)
		switch {
		case err != nil && cut:
			return lines, true, nil
		case err != nil:
			return lines, bad, fault.New(fault.Corrupt, "not a repozo .dat file: line %d", n).Because(err)
		}
		// parseDatLine accepts only a whole md5, so a line that is cut lacks no more than its newline.
		bad = bad || cut || len(strings.Fields(line)) != 4
		lines = append(lines, l)
	}
}

func parseDatLine(s string) (DatLine, error) {
	f := strings.Fields(s)
	if len(f) < 4 {
		return DatLine{}, fmt.Errorf("%.200q: want path, start, end and md5", s)
	}
	// The path may hold spaces; the last three fields cannot.
	rest := f[len(f)-3:]
	head := strings.TrimSpace(s)
	for i := 2; i >= 0; i-- {
		head = strings.TrimRight(strings.TrimSuffix(head, rest[i]), " \t")
	}
	l := DatLine{File: strings.Clone(head[strings.LastIndexAny(head, `/\`)+1:]), MD5: strings.Clone(rest[2])}
	var err1, err2 error
	l.Start, err1 = strconv.ParseInt(rest[0], 10, 64)
	l.End, err2 = strconv.ParseInt(rest[1], 10, 64)
	name := l.File != "" && len(l.File) <= maxDatName
	if !name || err1 != nil || err2 != nil || l.Start < 0 || l.End < l.Start || !isHex(l.MD5, 16) {
		return l, fmt.Errorf("%.200q: want path, start, end and md5", s)
	}
	return l, nil
}

// ReadDat reads the .dat of the chain that begins with full. It returns no lines and no error when the file is
// missing.
func ReadDat(ctx context.Context, src backend.Source, full Stamp) (Dat, error) {
	lines, _, err := readDat(ctx, src, full, maxSurplus)
	if !errors.Is(err, errLongDat) {
		return lines, err
	}
	r, err := Open(ctx, src) // only a listing shows whether the chain is that long
	if err == nil {
		lines, _, err = r.Dat(ctx, full)
	}
	return lines, err
}

// readDat is ReadDat for at most limit lines, and returns the size of the file too, -1 when repozo cannot read it.
func readDat(ctx context.Context, src backend.Source, full Stamp, limit int) (lines Dat, size int64, err error) {
	r, err := src.Open(ctx, string(full)+layout.DatExt)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	in, bad := &streams.Meter{Ctx: ctx, R: r}, false
	if err == nil {
		defer r.Close()
		lines, bad, err = parseDat(in, limit)
	}
	switch {
	case err != nil:
		return nil, 0, fmt.Errorf("%s: %w", fault.Path(src, string(full)+layout.DatExt), err)
	case bad:
		return lines, -1, nil
	}
	return lines, in.N, nil
}

// isHex reports whether s is the hexadecimal form of size bytes.
func isHex(s string, size int) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == size
}
