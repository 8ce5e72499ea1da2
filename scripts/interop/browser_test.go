//go:build interop

package interop

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// browser is a tab of a headless Chromium, which obeys its DevTools protocol on two pipes.
type browser struct {
	t       *testing.T
	to      io.Writer
	from    *bufio.Reader
	session string
	calls   int
	events  []message // so far
}

// message is a call, its answer or an event.
type message struct {
	ID      int             `json:"id,omitempty"`
	Session string          `json:"sessionId,omitempty"`
	Method  string          `json:"method,omitempty"`
	Params  any             `json:"params,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   any             `json:"error,omitempty"`
}

func newBrowser(t *testing.T) *browser {
	testkit.Long(t, "it needs a browser")
	said, err := exec.Command("../debian.sh", "chromium-headless-shell").CombinedOutput()
	require.NoError(t, err, "%s", said)
	in, to, err := os.Pipe()
	require.NoError(t, err)
	from, out, err := os.Pipe()
	require.NoError(t, err)
	profile, err := os.MkdirTemp("", "chromium-*")
	require.NoError(t, err)
	cmd := exec.Command("chromium-headless-shell", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
		"--remote-debugging-pipe", "--user-data-dir="+profile, "about:blank")
	cmd.ExtraFiles = []*os.File{in, out} // 3 and 4
	require.NoError(t, cmd.Start())
	in.Close()
	out.Close()
	t.Cleanup(func() {
		to.Close() // it ends then
		kill := time.AfterFunc(10*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		kill.Stop()
		from.Close()
		require.Eventually(t, func() bool { return os.RemoveAll(profile) == nil }, time.Minute, 10*time.Millisecond,
			"its other processes end a little later")
	})
	b := &browser{t: t, to: to, from: bufio.NewReader(from)}
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.call(domain+".enable", nil, nil)
	}
	return b
}

func (b *browser) read() message {
	text, err := b.from.ReadBytes(0)
	require.NoError(b.t, err)
	var m message
	require.NoError(b.t, json.Unmarshal(text[:len(text)-1], &m))
	if m.Method != "" {
		b.events = append(b.events, m)
	}
	return m
}

func (b *browser) call(method string, params, result any) {
	b.t.Helper()
	m := b.send(method, params)
	require.Nil(b.t, m.Error, method)
	if result != nil {
		require.NoError(b.t, json.Unmarshal(m.Result, result))
	}
}

// send makes a call, and returns its answer.
func (b *browser) send(method string, params any) message {
	b.t.Helper()
	b.calls++
	text, err := json.Marshal(message{ID: b.calls, Session: b.session, Method: method, Params: params})
	require.NoError(b.t, err)
	_, err = b.to.Write(append(text, 0))
	require.NoError(b.t, err)
	for {
		if m := b.read(); m.ID == b.calls {
			return m
		}
	}
}

// open loads a page, and forgets the events before.
func (b *browser) open(url string) {
	b.t.Helper()
	b.load(func() { b.call("Page.navigate", map[string]any{"url": url}, nil) })
}

// load waits for the page to which an action leads, and forgets the events before.
func (b *browser) load(action func()) {
	b.t.Helper()
	b.events = nil
	action()
	for len(b.took("Page.loadEventFired")) == 0 {
		b.read()
	}
}

// took returns the parameters of the events with one of the names.
func (b *browser) took(methods ...string) (params []any) {
	for _, e := range b.events {
		for _, m := range methods {
			if e.Method == m {
				params = append(params, e.Params)
			}
		}
	}
	return params
}

// eval returns the value of an expression of JavaScript; it waits for a promise.
func (b *browser) eval(expression string) any {
	b.t.Helper()
	var answer struct {
		Result           struct{ Value any }
		ExceptionDetails any
	}
	b.call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true, "awaitPromise": true},
		&answer)
	require.Nil(b.t, answer.ExceptionDetails, expression)
	return answer.Result.Value
}

// click presses the mouse on the first element that a selector finds.
func (b *browser) click(selector string) {
	b.t.Helper()
	at := b.eval(fmt.Sprintf(`{const e = document.querySelector(%q); e.scrollIntoView({block: "center"});
		const r = e.getBoundingClientRect(); [r.x + r.width/2, r.y + r.height/2]}`, selector)).([]any)
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		b.call("Input.dispatchMouseEvent", map[string]any{"type": kind, "x": at[0], "y": at[1], "button": "left",
			"clickCount": 1}, nil)
	}
}

// enter types into a field of the form.
func (b *browser) enter(name, text string) {
	b.t.Helper()
	b.click("input[name=" + name + "]")
	b.call("Input.insertText", map[string]any{"text": text}, nil)
}

// overlaps lists the texts and markers that cover each other, or leave the window.
const overlaps = `{
	const boxes = [], found = [], walker = document.createTreeWalker(document.querySelector("main"));
	const apart = (a, b, from, to) => a[to] - b[from] < 1.5 || b[to] - a[from] < 1.5;
	for (let n; n = walker.nextNode();) {
		const range = document.createRange(), isText = n.nodeType === 3 && n.data.trim();
		range.selectNode(n);
		if (!(isText ? n.parentElement.checkVisibility() : n.matches?.("input, .lane path"))) continue;
		for (const r of (isText ? range : n).getClientRects()) {
			const name = n.data ?? n.outerHTML;
			if (r.left < 0 || r.right > innerWidth) found.push(name);
			for (const [o, other] of boxes) {
				if (!apart(r, o, "left", "right") && !apart(r, o, "top", "bottom")) found.push(name + " | " + other);
			}
			boxes.push([r, name]);
		}
	}
	found
}`

// look opens a page in a window of a width, and requires that it fits, logs nothing and needs no other server. With
// PAGES=DIR, a picture of it is there.
func (b *browser) look(url, name string, width int, scheme string) {
	t := b.t
	t.Helper()
	name = fmt.Sprintf("%s-%d-%s.png", strings.ReplaceAll(name, " ", "-"), width, scheme)
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 800,
		"deviceScaleFactor": 1, "mobile": width < 500}, nil)
	b.call("Emulation.setEmulatedMedia", map[string]any{"features": []any{map[string]any{
		"name": "prefers-color-scheme", "value": scheme}}}, nil)
	b.open(url)
	b.eval("document.querySelectorAll('details').forEach(d => d.open = true)")
	if dir := os.Getenv("PAGES"); dir != "" {
		var shot struct{ Data []byte }
		b.call("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), shot.Data, 0o644))
	}
	require.EqualValues(t, width, b.eval("document.documentElement.scrollWidth"), "%s scrolls to the side", name)
	require.Empty(t, b.eval(overlaps), name)
	require.Equal(t, scheme == "dark", b.eval(
		"getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0] < 100"))
	require.Empty(t, b.took("Runtime.consoleAPICalled", "Runtime.exceptionThrown", "Log.entryAdded"))
	host := b.eval("location.host").(string)
	for _, request := range b.took("Network.requestWillBeSent") {
		url := request.(map[string]any)["request"].(map[string]any)["url"].(string)
		require.True(t, strings.Contains(url, host) || strings.HasPrefix(url, "data:"), url)
	}
}

// tryEval is eval for a page that may be loading: then the value is nil.
func (b *browser) tryEval(expression string) any {
	var answer struct{ Result struct{ Value any } }
	_ = json.Unmarshal(b.send("Runtime.evaluate", map[string]any{"expression": expression}).Result, &answer)
	return answer.Result.Value
}
