package graph

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// usualUID matches a UUID with or without its dashes, and an optional language suffix such as "-pt-br".
// plone.app.multilingual appends that to the stored UID of an asset which all languages share.
var usualUID = lazyPattern(`^(?i)([0-9a-f]{32}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})` +
	`(-[a-z]{2,3}(?:[-_@][a-z0-9]{2,8})*)?$`)

// UIDDigits is the length of a UID that Plone has made, without a language suffix.
const UIDDigits = 32

// linkInTag matches the address in a tag that was copied from the HTML of a page.
var linkInTag = lazyPattern(`\b(?:href|src)=["']([^"']+)`)

// uidViews are the views of Plone whose next name is a UID.
var uidViews = []string{"resolveuid", "@@resolveuid", "resolveUid", "@resolveuid", "redirect-to-uuid",
	"@@redirect-to-uuid"}

// UID returns the UID of an item of Dexterity or Archetypes in the spelling of ParseUID, "" if it has none.
func (x Value) UID() string { return normalUID(x.Text(uidAttributes...)) }

// HasUID reports whether an item has a UID from ParseUID, with or without its language suffix.
func (x Value) HasUID(uid string) bool {
	own := x.UID()
	if own == "" || !strings.HasPrefix(uid, own) {
		return false
	}
	return own == uid || len(own) == UIDDigits && languageOf(uid) != ""
}

// normalUID returns a UUID as 32 digits in lower case, followed by its language suffix. It returns any other UID,
// such as one from a migration, as it is.
func normalUID(uid string) string {
	if len(uid) == UIDDigits && uid == strings.ToLower(uid) {
		return uid
	}
	parts := usualUID().FindStringSubmatch(uid)
	if parts == nil {
		return uid
	}
	return strings.ToLower(strings.ReplaceAll(parts[1], "-", "")) + parts[2]
}

// languageOf returns the language in the suffix of a UID, "" if it has none.
func languageOf(uid string) string {
	parts := usualUID().FindStringSubmatch(uid)
	if parts == nil {
		return ""
	}
	return strings.TrimPrefix(parts[2], "-")
}

// InLanguage returns a shared asset at its path in the language of a UID's suffix. It returns nil if the UID has no
// suffix, or the asset has no such path. path is that of the asset in any language.
func InLanguage(ctx context.Context, v View, uid, path string, oid filestorage.OID) *Found {
	language := languageOf(uid)
	if language == "" {
		return nil
	}

	names := splitPath(path)
	for i := range names {
		translated := slices.Concat(names[:i], []string{language}, names[i+1:])
		found, _ := v.Locate(ctx, QuietPath(Typable("/"+strings.Join(translated, "/"))))
		if found != nil && found.OID == oid {
			return found
		}
	}
	return nil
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
