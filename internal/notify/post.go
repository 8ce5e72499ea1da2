package notify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/hook"
)

// CheckURL checks the URL of a webhook or a ping. Its error does not contain the text, which is a secret.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errors.New("not a URL that begins with https:// or http://")
	}
	return nil
}

// ping notifies the dead man's switch in the convention of healthchecks.io: a POST to URL/signal, or to the URL itself
// for success, with a text.
func (n *Notifier) ping(ctx context.Context, signal, text string) {
	u, err := url.Parse(n.Ping)
	if err != nil || u.Host == "" {
		return // there is none: CheckURL has checked it
	}
	if signal != "" {
		u = u.JoinPath(signal)
	}
	_ = n.post(ctx, "ping", u.String(), "text/plain; charset=utf-8", []byte(text))
}

// pingEnd signals the success of a command, or the exit code of its failure.
func (n *Notifier) pingEnd(ctx context.Context, err error) {
	signal, text := "", n.subject(n.Operation)+" is done"
	if err != nil {
		signal, text = strconv.Itoa(fault.ExitCode(err)), fault.Explain(err)
	}
	n.ping(ctx, signal, text[:min(len(text), hook.MaxOutput)]+"\n")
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
			_, _ = io.CopyN(io.Discard, answer.Body, 4<<10) // so that the connection can be used again
			if answer.StatusCode/100 != 2 {
				return fmt.Errorf("the server answers %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
			}
			return nil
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
