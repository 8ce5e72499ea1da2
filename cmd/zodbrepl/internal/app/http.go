package app

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/cmd/zodbrepl/internal/web"
	"zodbrepl/internal/fault"
)

// HTTPOptions are the options of a command that answers over HTTP.
type HTTPOptions struct {
	HTTP, HTTPUsers, TLSCert, TLSKey string
	HTTPNames                        []string
	Public                           Public // also of the ZEO listener
}

// HTTPFlags returns the flags, with the default and the description of --http.
func (o *HTTPOptions) HTTPFlags(address, usage string) []cli.Flag {
	return []cli.Flag{
		TextFlag(&o.HTTP, "http", address, usage),
		&cli.GenericFlag{Value: (*list)(&o.HTTPNames), Name: "http-name", Usage: "also accept requests for the host " +
			"`NAME`; may be repeated. The IP addresses and name of this host, and localhost, are accepted"},
		TextFlag(&o.HTTPUsers, "http-users", "", "require a user and password from `FILE`, made with htpasswd -B; "+
			"without a login, /healthz and /role return only the status code"),
		TextFlag(&o.TLSCert, "tls-cert", "",
			"use TLS with the certificate in `FILE` (PEM), which may be renewed at any time"),
		TextFlag(&o.TLSKey, "tls-key", "", "the `FILE` with the key of the certificate"),
		o.Public.Flag(),
	}
}

// ServeHTTP answers until stop is called. It does nothing without an address. sources are what h reads.
func (o *HTTPOptions) ServeHTTP(ctx context.Context, command string, h http.Handler, log *slog.Logger,
	sources ...gate.Source) (stop func(), err error) {
	if o.HTTP == "" {
		return func() {}, nil
	}
	w := web.Options{Names: o.HTTPNames, Users: o.HTTPUsers, Cert: o.TLSCert, Key: o.TLSKey,
		Open: []string{"/healthz", "/role"}, Log: log}
	if !slices.ContainsFunc(sources, func(s gate.Source) bool { return s.HasNeighbours }) {
		w.Public = []string{"/healthz", "/role", "/metrics"}
	}
	if w.Admit, err = o.Public.admission("http", sources); err != nil {
		return nil, err
	}
	if (w.Cert == "") != (w.Key == "") {
		return nil, fault.New(fault.Usage, "%s: --tls-cert and --tls-key must be given together", command)
	}
	if w.Address, err = TCPAddress(command, "http", o.HTTP); err != nil {
		return nil, err
	}
	if stop, err = web.Serve(ctx, h, w); err != nil {
		return nil, fault.New(nil, "").Because(err).Keeping("%s was not started", command)
	}
	return stop, nil
}

// TCPAddress returns the address that an option names.
func TCPAddress(command, option, address string) (string, error) {
	host, port, err := net.SplitHostPort(withColon(address))
	if err != nil {
		return "", fault.New(fault.Usage, "%s: --%s %q is not HOST:PORT or :PORT", command, option, address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 && port != "0" {
		return "", fault.New(fault.Usage,
			"%s: --%s %q: the port must be a number up to 65535", command, option, address)
	}
	if host == "" {
		host = "127.0.0.1" // all interfaces must be asked for: 0.0.0.0 or [::]
	}
	return net.JoinHostPort(host, port), nil
}

// withColon returns :PORT for a port alone, and any other address as it is.
func withColon(address string) string {
	if address != "" && strings.Trim(address, "0123456789") == "" {
		return ":" + address
	}
	return address
}
