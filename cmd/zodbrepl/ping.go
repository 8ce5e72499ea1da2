package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
)

// Tests change these times.
var (
	// postLimit is how long a notification may take, with a second attempt, if --hook-timeout is not shorter.
	postLimit = 5 * time.Second
	postAgain = time.Second / 2 // the pause before that
)

// isWebAddress returns an error that does not name the text: the URL of a notification is a secret.
func isWebAddress(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errors.New("it is no URL that begins with https:// or http://")
	}
	return nil
}

// sender sends the notifications of a command. A failure is only logged.
type sender struct {
	c   *cli.Context
	log *slog.Logger
}

// ping notifies the dead man's switch in the convention of healthchecks.io: a POST to URL/signal, or to the URL itself
// for success, with a text.
func (s sender) ping(signal, text string) {
	u, err := url.Parse(s.c.String("ping"))
	if err != nil || u.Host == "" {
		return // there is none: isWebAddress has checked it
	}
	if signal != "" {
		u = u.JoinPath(signal)
	}
	_ = s.post("ping", u.String(), "text/plain; charset=utf-8", []byte(text))
}

// pingEnd signals the success of a command, or the exit code of its failure.
func (s sender) pingEnd(err error) {
	signal, text := "", subject(s.c, s.c.Command.Name)+" is done"
	if err != nil {
		signal, text = strconv.Itoa(fault.ExitCode(err)), fault.Explain(err)
	}
	s.ping(signal, text[:min(len(text), hookOutput)]+"\n")
}

// post sends a body to the URL of an option, which it does not log. It follows no redirection, as another host must
// not get the secret.
func (s sender) post(option, to, kind string, body []byte) error {
	limit := postLimit
	if t := s.c.Duration("hook-timeout"); t > 0 {
		limit = min(limit, t)
	}
	ctx, cancel := within(s.c.Context, limit)
	defer cancel()
	err := post(ctx, to, kind, body)
	if err != nil {
		select {
		case <-ctx.Done():
		case <-time.After(postAgain):
			err = post(ctx, to, kind, body)
		}
	}
	if err != nil {
		s.log.Warn("a notification has failed", "hook", option+" "+s.c.Command.Name, "err", err)
	}
	return err
}

func post(ctx context.Context, to, kind string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err == nil {
		req.Header.Set("Content-Type", kind)
		req.Header.Set("User-Agent", "zodbrepl/"+version)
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
