package web

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
)

// nothing is the policy for an answer that is no page: a browser runs, loads and embeds nothing. A handler with a page
// sets its own.
const nothing = "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// guard passes on the requests that the package comment promises.
type guard struct {
	http.Handler
	names map[string]bool // in lower case
	open  []string
	users *users // nil: no password is needed

	admit   func(context.Context, net.Conn) error // see Options
	public  []string
	clients *clients
}

// ServeHTTP implements http.Handler.
func (g *guard) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", nothing)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
	isNamed, isOpen := g.isNamed(q.Host), slices.Contains(g.open, q.URL.Path)
	switch {
	case q.Method != http.MethodGet && q.Method != http.MethodHead:
		h.Set("Allow", "GET, HEAD")
		refuse(w, http.StatusMethodNotAllowed, "only GET and HEAD are allowed")
	case !isNamed && !isOpen:
		refuse(w, http.StatusMisdirectedRequest, fmt.Sprintf("this server is not known as %q: use its IP address, or "+
			"start it with --http-name", hostOf(q.Host)))
	case path.Clean(q.URL.Path) != q.URL.Path: // else a ServeMux would redirect
		refuse(w, http.StatusNotFound, "there is no such path")
	case isNamed && g.users == nil:
		g.serveIfAdmitted(w, q)
	case isNamed && g.users.accept(q):
		g.Handler.ServeHTTP(w, q)
	case isOpen:
		g.Handler.ServeHTTP(&statusOnly{ResponseWriter: w}, q)
	default:
		h.Set("WWW-Authenticate", `Basic realm="zodbrepl", charset="UTF-8"`)
		refuse(w, http.StatusUnauthorized, "a user and a password are needed")
	}
}

func (g *guard) serveIfAdmitted(w http.ResponseWriter, q *http.Request) {
	if g.admit != nil && !slices.Contains(g.public, q.URL.Path) {
		err := net.ErrClosed
		if conn := g.clients.of(q); conn != nil {
			err = g.admit(q.Context(), conn)
		}
		if err != nil && slices.Contains(g.open, q.URL.Path) {
			g.Handler.ServeHTTP(&statusOnly{ResponseWriter: w}, q)
			return
		}
		if err != nil {
			refuse(w, http.StatusForbidden, fmt.Sprintf("this client is refused: %s\n"+
				"next: let users log in with the setting http-users; to let anyone read, set public: http", err))
			return
		}
	}
	g.Handler.ServeHTTP(w, q)
}

// isNamed reports whether a request is for this server. A foreign page can make its own name stand for the address of
// this server (DNS rebinding), and then read the answers; it cannot do so with an IP address. Only programs send no
// name.
func (g *guard) isNamed(host string) bool {
	name := hostOf(host)
	_, err := netip.ParseAddr(name)
	return name == "" || err == nil || g.names[strings.ToLower(strings.TrimSuffix(name, "."))]
}

// hostOf returns the header Host without its port.
func hostOf(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		return name
	}
	return strings.Trim(host, "[]")
}

func refuse(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	fmt.Fprintln(w, text) // the client may have disconnected
}

// statusOnly answers with the status code and its name.
type statusOnly struct {
	http.ResponseWriter
	isSent bool
}

// WriteHeader implements http.ResponseWriter.
func (s *statusOnly) WriteHeader(code int) {
	if !s.isSent {
		s.isSent = true
		refuse(s.ResponseWriter, code, http.StatusText(code))
	}
}

// Write implements io.Writer.
func (s *statusOnly) Write(b []byte) (int, error) {
	s.WriteHeader(http.StatusOK)
	return len(b), nil
}
