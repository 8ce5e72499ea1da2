package main

import (
	"bytes"
	"encoding/json"
	"io"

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
