package main

import (
	"log/slog"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/web"
	"zodbrepl/restore/zeo"
)

// zeoOptions are the options of a command that lets ZEO clients read.
type zeoOptions struct{ zeo, zeoStorage, zeoCert, zeoKey, zeoClients string }

func (o *zeoOptions) zeoFlags() []cli.Flag {
	return []cli.Flag{
		textFlag(&o.zeo, "zeo", "", "let ZEO clients read at `ADDRESS`: HOST:PORT, without HOST on the loopback "+
			"interface only, or the path of a socket"),
		textFlag(&o.zeoStorage, "zeo-storage", "1", "the `NAME` that the clients give for the storage"),
		textFlag(&o.zeoCert, "zeo-cert", "", "serve ZEO clients with TLS and the certificate in `FILE` (PEM)"),
		textFlag(&o.zeoKey, "zeo-key", "", "the `FILE` with the key of the certificate"),
		textFlag(&o.zeoClients, "zeo-clients", "", "the `PATH` of a file or directory with the certificates of the "+
			"clients, or of their certificate authority"),
	}
}

// listenOptions checks the options, of which --zeo is given.
func (o *zeoOptions) listenOptions(command string, log *slog.Logger) (l zeo.ListenOptions, err error) {
	l = zeo.ListenOptions{Network: "unix", Address: o.zeo}
	if fi, err := os.Lstat(o.zeo); err == nil && fi.Mode().Type() != os.ModeSocket {
		return l, fault.New(fault.Usage, "%s: --zeo %s exists and is not a socket", command, o.zeo).
			Keeping("the file is unchanged").Remedy("give HOST:PORT, or a path that does not exist yet")
	}
	if !strings.Contains(o.zeo, "/") {
		l.Network = "tcp"
		if l.Address, err = tcpAddress(command, "zeo", o.zeo); err != nil {
			return l, err
		}
	}
	cert, key, clients := o.zeoCert, o.zeoKey, o.zeoClients
	if cert == "" && key == "" && clients == "" {
		return l, nil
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
