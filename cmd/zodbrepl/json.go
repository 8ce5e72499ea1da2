package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/legacy"
	"zodbrepl/internal/strictjson"
	"zodbrepl/restore"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// printDocument prints a result as indented JSON.
func printDocument(w io.Writer, result any) error {
	encoded, err := encodeResult(result, true)
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, encoded, "", "  "); err != nil {
		return err
	}
	_, err = indented.WriteTo(w)
	return err
}

// inChain is the indentation of the keys of a chain, in the documents that have a list of chains.
const inChain = "      "

// spoolList puts the JSON of the increments of a chain into a spool. document returns a result with one chain, which
// has the given increments under the key of the piece.
func spoolList[T any](s *spool, p piece, increments []T, document func([]T) any) {
	s.put(p, func(w io.Writer) error {
		separator, end := "", ""
		var text bytes.Buffer
		for some := range slices.Chunk(increments, 256) {
			text.Reset()
			if err := printDocument(&text, document(some)); err != nil {
				return err
			}
			end = "\n" + inChain // no string of JSON has a newline
			_, list, _ := bytes.Cut(text.Bytes(), []byte(end+`"`+p.key+`": [`))
			list, _, _ = bytes.Cut(list, []byte(end+"]"))
			if _, err := w.Write(append([]byte(separator), list...)); err != nil {
				return err
			}
			separator = ","
		}
		_, err := io.WriteString(w, end)
		return err
	})
}

// printSpooled is printDocument for a result whose chains have no increments, because spoolList has them.
func printSpooled(w io.Writer, result any, s *spool) error {
	var frame bytes.Buffer
	if err := printDocument(&frame, result); err != nil {
		return err
	}
	out, chains := bufio.NewWriter(w), map[string]int{} // how many had each key
	for line := range strings.Lines(frame.String()) {
		member, isOfChain := strings.CutPrefix(line, inChain+`"`)
		if key, rest, isEmpty := strings.Cut(member, `": []`); isOfChain && isEmpty {
			out.WriteString(strings.TrimSuffix(line, "]"+rest))
			if err := s.writeTo(out, piece{chains[key], key}); err != nil {
				return err
			}
			chains[key]++
			line = "]" + rest
		}
		out.WriteString(line)
	}
	return out.Flush()
}

// printLine prints a JSON object on one line.
func printLine(w io.Writer, line any) error {
	encoded, err := encodeResult(line, false)
	if err == nil {
		_, err = w.Write(encoded)
	}
	return err
}

// encodeResult returns one line of JSON, with the keys of the first release.
func encodeResult(result any, escapeHTML bool) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(escapeHTML)
	if err := enc.Encode(strictjson.WithLists(result)); err != nil {
		return nil, err
	}
	return append(legacy.AddResultKeys(documentOf(result), bytes.TrimSpace(b.Bytes())), '\n'), nil
}

// documentOf returns the name of a result in legacy.ResultKeys, "" if it has none.
func documentOf(result any) string {
	switch result.(type) {
	case backupDocument:
		return "backup"
	case []transport.TargetResult:
		return "ship"
	case repository.Listing:
		return "list"
	case verifyDocument:
		return "verify"
	case restore.RecoverResult:
		return "recover"
	case standby.WatchResult:
		return "watch"
	case monitor.Status:
		return "status"
	case standby.PromoteResult:
		return "promote"
	case handover.Result:
		return "handover"
	case rejoin.Result:
		return "rejoin"
	case checkFSDocument:
		return "check-fs"
	case filestorage.FileReport:
		return "index"
	case divergedLine:
		return "inspect diverged"
	case shownTransaction:
		return "inspect transaction"
	case endLine:
		return "inspect end"
	case transactionLine:
		return "diff transaction"
	case objectLine:
		return "diff object"
	case summaryLine:
		return "diff summary"
	}
	return ""
}
