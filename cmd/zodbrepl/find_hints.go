package main

import (
	"fmt"
	"path"
	"strings"

	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// hintForText returns why a text may have found nothing, "" if it looks as intended.
func hintForText(text string) string {
	uid, isUID := graph.ParseUID(text)
	digits, _, _ := strings.Cut(uid, "-") // without the language of a shared asset
	lower := strings.ToLower(strings.TrimSpace(text))
	withoutE := strings.NewReplacer("ae", "a", "oe", "o", "ue", "u").Replace(lower)

	switch {
	case isUID && len(digits) != graph.UIDDigits:
		return fmt.Sprintf("a UID usually has %d digits, and this one has %d", graph.UIDDigits, len(digits))
	case isUID:
		return ""
	case strings.Contains(text, "/"):
		return "the text is compared with single ids, not with paths; ls and show take a path or an address"
	case strings.ContainsAny(text, "*?[") || strings.HasPrefix(text, "%") || strings.HasSuffix(text, "%"):
		return "the text has no wildcards, and may be anywhere in a name: give .pdf, not *.pdf"
	case strings.Contains(lower, " "):
		return "an item must have all words in its id, title or file name; try fewer words"
	case strings.LastIndex(lower, ".") > 0 && content.MediaTypeOf(path.Ext(lower)) == "":
		return "the text is compared with the names of items; for the uses of a class or an add-on, give --class"
	case withoutE != lower:
		return fmt.Sprintf("an umlaut counts as its plain letter: for one, give %s, not %s", withoutE, lower)
	}
	return ""
}
