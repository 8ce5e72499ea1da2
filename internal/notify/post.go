package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"zodbrepl/internal/sys/clock"
)

// CheckURL checks the URL of a webhook or a ping. Its error does not contain the text, which is a secret.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errors.New("not a URL that begins with https:// or http://")
	}
	return nil
}

// post sends a body to the URL of an option, and logs a failure without the URL. It follows no redirection, as another
// host must not get the secret.
func (n *Notifier) post(ctx context.Context, option, to, kind string, body []byte) error {
	limit := cmp.Or(n.PostLimit, 5*time.Second)
	if n.Hooks.Timeout > 0 {
		limit = min(limit, n.Hooks.Timeout)
	}
	ctx, cancel := clock.Within(ctx, limit)
	defer cancel()
	err := n.postOnce(ctx, to, kind, body)
	if err != nil && clock.Sleep(ctx, cmp.Or(n.PostPause, time.Second/2)) == nil {
		err = n.postOnce(ctx, to, kind, body)
	}
	if err != nil {
		n.Hooks.Log.Warn("a notification has failed", "hook", option+" "+n.Operation, "err", err)
	}
	return err
}

func (n *Notifier) postOnce(ctx context.Context, to, kind string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err == nil {
		req.Header.Set("Content-Type", kind)
		req.Header.Set("User-Agent", "zodbrepl/"+n.Version)
		client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse
		}}
		var answer *http.Response
		if answer, err = client.Do(req); err == nil {
			defer answer.Body.Close()
			return refusal(answer)
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if named, ok := errors.AsType[*url.Error](err); ok {
		return named.Err // without the URL
	}
	return err
}

// refusal returns an error unless an answer confirms a notification. Some servers refuse with the status 200:
// healthchecks.io with "OK (not found)" or "OK (rate limited)", and the APIs of chat servers in JSON.
func refusal(answer *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(answer.Body, 4<<10))
	text := strings.TrimSpace(string(body))
	var result struct{ OK, Success *bool }
	isJSON := json.Unmarshal(body, &result) == nil
	switch {
	case answer.StatusCode/100 != 2:
		return fmt.Errorf("the server answers %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
	case err != nil:
		return fmt.Errorf("the answer of the server is incomplete: %w", err)
	case strings.HasPrefix(text, "OK (") && strings.HasSuffix(text, ")"):
		return fmt.Errorf("the server answers %.40q, so it has not recorded the signal", text)
	case isJSON && (result.OK != nil && !*result.OK || result.Success != nil && !*result.Success):
		return errors.New("the server answers that it has not accepted the notification")
	}
	return nil
}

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
