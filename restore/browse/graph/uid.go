package graph

import (
	"net/url"
	"slices"
	"strings"
)

// usualUID matches a UUID with or without its dashes.
var usualUID = lazyPattern(`^(?i)(?:[0-9a-f]{32}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)

// linkInTag matches the address in a tag that was copied from the HTML of a page.
var linkInTag = lazyPattern(`\b(?:href|src)=["']([^"']+)`)

// uidViews are the views of Plone whose next name is a UID.
var uidViews = []string{"resolveuid", "@@resolveuid", "resolveUid", "@resolveuid", "redirect-to-uuid",
	"@@redirect-to-uuid"}

// UID returns the UID of an item of Dexterity or Archetypes in the spelling of ParseUID, "" if it has none.
func (x Value) UID() string { return normalUID(x.Text(uidAttributes...)) }

// normalUID returns a UUID as 32 digits in lower case, and any other UID, such as one from a migration, as it is.
func normalUID(uid string) string {
	if len(uid) == 32 && uid == strings.ToLower(uid) || !usualUID().MatchString(uid) {
		return uid
	}
	return strings.ToLower(strings.ReplaceAll(uid, "-", ""))
}

// ParseUID returns the UID of a text that is one, or that is an address with resolveuid.
func ParseUID(text string) (uid string, ok bool) {
	link, ok := parseLink(text)
	return link.uid, ok
}

// link is a UID with the rest of its address.
type link struct {
	uid    string
	before []string // the names before the view
	rest   string   // the path after the UID
}

func parseLink(text string) (_ link, ok bool) {
	text = strings.TrimSpace(text)
	if tag := linkInTag().FindStringSubmatch(text); tag != nil {
		text = tag[1]
	}
	if usualUID().MatchString(text) {
		return link{uid: normalUID(text)}, true
	}

	if u, err := url.Parse(text); err == nil && IsURL(text) {
		text = u.EscapedPath()
	}
	if end := strings.IndexAny(text, "?#"); end >= 0 {
		text = text[:end]
	}
	names := splitPath(text)
	for i := 1; i < len(names); i++ {
		if slices.Contains(uidViews, unescaped(names[i-1])) {
			return link{normalUID(unescaped(names[i])), names[:i-1], strings.Join(names[i+1:], "/")}, true
		}
	}
	return link{}, false
}

func splitPath(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

// unescaped returns a name of an address without its escapes, or as it is if they are not valid.
func unescaped(name string) string {
	text, err := url.PathUnescape(name)
	if err != nil {
		return name
	}
	return text
}
