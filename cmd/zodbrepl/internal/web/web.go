// Package web serves HTTP at an address that may face a network.
//
//	stop, err := web.Serve(ctx, handler, web.Options{Address: "127.0.0.1:8230", Log: log})
//
// It promises: a client that is slow, sends too much or asks nothing keeps no other one from an answer and takes at
// most 32 descriptors. Only GET and HEAD reach the handler, only under a name of this server, and only with the
// password if there is one; otherwise an open path shows its status code alone. Without passwords, a client that is
// not admitted gets only the public paths. A browser runs, embeds and stores nothing of an answer unless the handler
// allows it.
package web

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/textfile"
)

// Options of a server. Address is required.
type Options struct {
	Address string   // HOST:PORT
	Names   []string // by which clients call the server, besides its IP addresses, localhost and the name of the host
	// Cert and Key are PEM files for TLS; "": without TLS. They are read again when they have changed.
	Cert, Key string
	// Users is a file of htpasswd with bcrypt; "": no password is needed. It is read again when it has changed.
	Users string
	// Open are paths that answer under any name and without the password: with the status alone, for load balancers.
	Open []string
	// Admit returns why a client gets only the paths in Public and the status of those in Open, if there are no
	// Users. nil admits all.
	Admit  func(context.Context, net.Conn) error
	Public []string
	Log    *slog.Logger
}

// Serve answers until stop is called. It returns an error if it cannot listen, or cannot use a file.
func Serve(ctx context.Context, h http.Handler, o Options) (stop func(), err error) {
	// A file may be a FIFO, whose reading no context ends.
	srv, err := timeout.Get(ctx, timeout.Limit{}, func() (*http.Server, error) { return newServer(h, o) }, nil)
	if err != nil {
		return nil, err
	}
	srv.BaseContext = func(net.Listener) context.Context { return context.WithoutCancel(ctx) }
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", o.Address)
	if err != nil {
		return nil, fault.New(nil, "--http %s", o.Address).Because(err).
			Remedy("find the process that uses the port (ss -ltnp)\notherwise give another port")
	}
	o.Log.Info("listening for HTTP requests", "address", l.Addr())
	if a, ok := l.Addr().(*net.TCPAddr); o.Users != "" && o.Cert == "" && !(ok && a.IP.IsLoopback()) {
		o.Log.Warn("other hosts can reach this address, and there is no TLS: anyone on the network path can read "+
			"the responses and the password; give --tls-cert and --tls-key", "address", l.Addr())
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		serve := srv.Serve
		if srv.TLSConfig != nil {
			serve = func(l net.Listener) error { return srv.ServeTLS(l, "", "") }
		}
		if err := serve(l); !errors.Is(err, http.ErrServerClosed) {
			o.Log.Error("the HTTP server has stopped; everything else continues", "address", l.Addr(), "err", err)
		}
	}()
	return func() {
		srv.Close()
		<-ended // a server that had not begun closes its listener only then
	}, nil
}

func newServer(h http.Handler, o Options) (*http.Server, error) {
	g := &guard{Handler: h, open: o.Open, admit: o.Admit, public: o.Public, clients: newClients(),
		names: map[string]bool{"localhost": true}}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	short, _, _ := strings.Cut(host, ".")
	for _, name := range append(o.Names, host, short, hostOf(o.Address)) {
		g.names[strings.ToLower(name)] = true
	}
	srv := &http.Server{Handler: g, ConnState: g.clients.follow, Protocols: new(http.Protocols),
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 5 * time.Second,
		WriteTimeout: 30 * time.Second, IdleTimeout: 30 * time.Second, MaxHeaderBytes: 8 << 10,
		ErrorLog: slog.NewLogLogger(o.Log.Handler(), slog.LevelDebug)}
	srv.Protocols.SetHTTP1(true) // a connection of HTTP/2 is many
	if o.Users != "" {
		if g.users, err = newUsers(o.Users, o.Log); err != nil {
			return nil, err
		}
	}
	if o.Cert == "" && o.Key == "" {
		return srv, nil
	}
	if srv.TLSConfig, err = TLS(o.Cert, o.Key, o.Log); err != nil {
		err = fault.New(fault.Usage, "--tls-cert %s, --tls-key %s", o.Cert, o.Key).Because(err)
	}
	return srv, err
}

// TLS returns the configuration of a server with the certificate and the key in PEM files, which are read again when
// they have changed.
func TLS(cert, key string, log *slog.Logger) (*tls.Config, error) {
	pair, err := newReread(func() (*tls.Certificate, error) {
		certPEM, err := textfile.Read(cert)
		if err != nil {
			return nil, err
		}
		keyPEM, err := textfile.Read(key)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(certPEM, keyPEM)
		return &pair, err
	}, log, cert, key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.get(), nil }}, nil
}
