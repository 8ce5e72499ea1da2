package content

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// The tables of this file only remove noise. A string that they do not know is text.

var (
	// leadingKeys come first in a block, in this order. "items" is the main region of a layout.
	leadingKeys = []string{"head_title", "headline", "heading", "title", "subtitle", "question", "label", "name",
		"description", "text", "children", "items"}
	// copyKeys repeat the text of a block for the search index.
	copyKeys = []string{"plaintext", "searchableText"}
	// settingGroups are the keys of dicts that have no text.
	settingGroups = []string{"styles", "style", "image_scales", "querystring", "query", "inlineStyleRanges"}
)

// The last words of keys: "Color" is that of "buttonColor".
var (
	// textWords have text, whatever it looks like.
	textWords = strings.Fields("text title headline heading description label caption alt html code question answer " +
		"footnote value")
	// idWords have a setting if that is one word.
	idWords = strings.Fields("id ids uid uuid key")
	// settingWords have a setting if that is one word in lower case.
	settingWords = strings.Fields("type variation template theme layout align alignment position size width height " +
		"color style class tag field scale format encoding target mode order on level icon language lang cols")
	// technicalKeys have a setting, also of several words.
	technicalKeys = []string{"className", "Type", "portal_type", "meta_type", "getObjSize"}
)

var (
	lastWord = regexp.MustCompile(`(?:[A-Z]?[a-z]+|[A-Z]+)$`)
	// generated matches a UID, a link to one, and an embedded file.
	generated = regexp.MustCompile(`^(?:[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$|[./]*resolveuid/|data:\w+/)`)
	// identifier matches the name of a choice, a length or a color.
	identifier = regexp.MustCompile(`^[a-z0-9#_-][\w#%./:+-]*$`)
)

func lastWordOf(key string) string { return strings.ToLower(lastWord.FindString(key)) }

// isTextKey reports whether a key has text, even if that is valid JSON.
func isTextKey(key string) bool { return key != "value" && slices.Contains(textWords, lastWordOf(key)) }

// isSetting reports whether the string of a key is an id, a type, a style or the like. isDetail: see pageText.value.
func isSetting(key, text string, isDetail bool) bool {
	if strings.HasPrefix(key, "@") || slices.Contains(technicalKeys, key) {
		return true
	}
	if strings.ContainsFunc(text, isOnlyInProse) {
		return false
	}

	word := lastWordOf(key)
	switch {
	case slices.Contains(textWords, word):
		return false
	case isDetail || slices.Contains(idWords, word) || generated.MatchString(text):
		return true
	}
	return slices.Contains(settingWords, word) && identifier.MatchString(text)
}

// isOnlyInProse reports whether no setting has a character. Some scripts have no spaces.
func isOnlyInProse(r rune) bool { return unicode.IsSpace(r) || r > unicode.MaxASCII }

// isLinkTarget reports whether a value is what Volto stores of a linked item: its address and its catalog entry.
func isLinkTarget(value any) bool {
	target, _ := value.(map[string]any)
	address, _ := target["@id"].(string)
	return strings.Contains(address, "/")
}

func isExternal(address any) bool {
	text, _ := address.(string)
	return strings.Contains(text, "://")
}
