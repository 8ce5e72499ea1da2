package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	loopback = "127.0.0.1:0"
	// giveUp ends the wait for a server that is broken. A working one is waited for by a condition.
	giveUp = 2 * time.Minute
)

var httpAddress = regexp.MustCompile(`HTTP.*"address":"(127\.0\.0\.1:\d+)"`)

// server is a running command that answers over HTTP.
type server struct {
	cmd    *exec.Cmd
	log    string // the file with its output
	url    string
	client http.Client
	exited chan struct{}
}

// start runs a command, and waits until it logs the port that it has got.
func (e *extractor) start(ctx context.Context, args []string) (*server, error) {
	log, err := os.CreateTemp(e.dir, "log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	s := &server{cmd: e.command(ctx, args...), log: log.Name(), exited: make(chan struct{})}
	s.client.Transport = &http.Transport{DisableKeepAlives: true} // and without a proxy
	s.cmd.Stdout, s.cmd.Stderr = log, log
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(s.exited)
		_ = s.cmd.Wait() // wait reads the exit code
	}()
	err = s.until("its address", func() bool {
		if m := httpAddress.FindStringSubmatch(s.output()); m != nil {
			s.url = "http://" + m[1]
		}
		return s.url != ""
	})
	if err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *server) output() string {
	b, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (s *server) failure(format string, args ...any) error {
	return fmt.Errorf("zodbrepl %s: %s\n%s", strings.Join(s.cmd.Args[1:], " "), fmt.Sprintf(format, args...),
		s.output())
}

func (s *server) until(what string, done func() bool) error {
	for limit := time.After(giveUp); !done(); {
		select {
		case <-s.exited:
			return s.failure("exited before it showed %s", what)
		case <-limit:
			return s.failure("does not show %s", what)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// await returns the first answer at a path in which each pattern matches the beginning of a line.
func (s *server) await(ctx context.Context, path string, patterns []string) (body string, err error) {
	isMissing := func(pattern string) bool { return !regexp.MustCompile("(?m)^" + pattern).MatchString(body) }
	err = s.until(strings.Join(patterns, " and ")+" at "+path, func() bool {
		_, body, err = s.get(ctx, path)
		return err == nil && !slices.ContainsFunc(patterns, isMissing)
	})
	return body, err
}

func (s *server) get(ctx context.Context, path string) (*http.Response, string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		return nil, "", err
	}
	answer, err := s.client.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	return answer, string(body), err
}

// wait waits until the command has exited, and returns an error unless it has succeeded.
func (s *server) wait() error {
	select {
	case <-s.exited:
	case <-time.After(giveUp):
		_ = s.cmd.Process.Kill()
		<-s.exited
	}
	if !s.cmd.ProcessState.Success() {
		return s.failure("%s", s.cmd.ProcessState)
	}
	return nil
}

func (s *server) stop() error {
	_ = s.cmd.Process.Signal(syscall.SIGTERM) // it may have exited
	return s.wait()
}
