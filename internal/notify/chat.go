package notify

import (
	"regexp"
	"strings"
	"sync"
)

// forChat returns a text that a chat server shows as it is. A message may quote a user's name or a file name, which
// must not mention people or become a link. Slack needs entities. For the mentions and links of Mattermost,
// Rocket.Chat and Discord there is no escape in common, so a space without width interrupts them.
func forChat(text string) string {
	const gap = "\u200b"
	text = mention().ReplaceAllString(text, "${1}@"+gap)
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "](", "]"+gap+"(").Replace(text)
}

// mention matches an @ that begins a word. That of user@host stays, so that a command can be copied.
var mention = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(^|[^\pL\pN])@+`) })
