package app

import (
	"log/slog"
	"net"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/cmd/zodbrepl/internal/web"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/peer"
	"zodbrepl/restore/zeo"
)

// ZEOOptions are the options of a command that lets ZEO clients read.
type ZEOOptions struct{ ZEO, ZEOStorage, ZEOCert, ZEOKey, ZEOClients string }

func (o *ZEOOptions) ZEOFlags() []cli.Flag {
	return []cli.Flag{
		TextFlag(&o.ZEO, "zeo", "", "let ZEO clients read at `ADDRESS`: HOST:PORT, without HOST on the loopback "+
			"interface only, or the path of a socket"),
		TextFlag(&o.ZEOStorage, "zeo-storage", "1", "the `NAME` that the clients give for the storage"),
		TextFlag(&o.ZEOCert, "zeo-cert", "", "serve ZEO clients with TLS and the certificate in `FILE` (PEM)"),
		TextFlag(&o.ZEOKey, "zeo-key", "", "the `FILE` with the key of the certificate"),
		TextFlag(&o.ZEOClients, "zeo-clients", "", "the `PATH` of a file or directory with the certificates of the "+
			"clients, or of their certificate authority"),
	}
}

// Shutout returns an error if the address is meant for clients that the listener would all refuse.
func (o *ZEOOptions) Shutout(public Public) error {
	address, err := TCPAddress("", "zeo", o.ZEO)
	if err != nil || strings.Contains(o.ZEO, "/") || o.ZEOClients != "" || public.has("zeo") {
		return nil
	}

	const next = "let clients log in: set zeo-cert, zeo-key and zeo-clients\n" +
		"to let anyone who reaches the port read the whole database: give --public zeo, or set public: zeo"
	if host, _, _ := net.SplitHostPort(address); host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return fault.New(fault.Usage, "ZEO clients on other hosts cannot read at %s without a login", o.ZEO).
			Remedy(next)
	}
	if !peer.KnowsTCP {
		return fault.New(fault.Usage, "this system does not report which user connects to %s", o.ZEO).
			Remedy("give the path of a socket, such as --zeo ./zeo.socket\notherwise " + next)
	}
	return nil
}

// ListenOptions checks the options, of which --zeo is given. sources are what the clients get.
func (o *ZEOOptions) ListenOptions(command string, public Public, log *slog.Logger,
	sources ...gate.Source) (l zeo.ListenOptions, err error) {
	l = zeo.ListenOptions{Network: "unix", Address: o.ZEO}
	if fi, err := os.Lstat(o.ZEO); err == nil && fi.Mode().Type() != os.ModeSocket {
		return l, fault.New(fault.Usage, "%s: --zeo %s exists and is not a socket", command, o.ZEO).
			Keeping("the file is unchanged").Remedy("give HOST:PORT, or a path that does not exist yet")
	}
	if !strings.Contains(o.ZEO, "/") {
		l.Network = "tcp"
		if l.Address, err = TCPAddress(command, "zeo", o.ZEO); err != nil {
			return l, err
		}
	}
	cert, key, clients := o.ZEOCert, o.ZEOKey, o.ZEOClients
	if cert == "" && key == "" && clients == "" {
		l.Admit, err = public.admission("zeo", sources)
		return l, err
	}
	if cert == "" || key == "" || clients == "" {
		return l, fault.New(fault.Usage,
			"%s: --zeo-cert, --zeo-key and --zeo-clients must be given together", command).
			Remedy("give all three: ZEO identifies its clients by their certificates")
	}
	if l.TLS, err = web.TLS(cert, key, log); err != nil {
		return l, fault.New(fault.Usage, "--zeo-cert %s, --zeo-key %s", cert, key).Because(err)
	}
	return l, admitClients(l.TLS, clients, log)
}
