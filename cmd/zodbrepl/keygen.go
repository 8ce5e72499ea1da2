package main

import (
	"context"
	"io"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

func keygenCommand() *app.Command {
	return &app.Command{
		Name:  "keygen",
		Usage: "create the keys for encrypted targets",
		Text: `Writes two files, which only their owner can read. It overwrites no key.

writer.key is for the master. With it the master ships, prunes and checks,
but cannot decrypt a transaction or a blob. recovery.key decrypts everything:
a recovery, a drill and a standby need it. Keep it away from the master, in
two places. Without it, nobody can recover from an encrypted target.

With --recovery-key, it writes only the writer.key that belongs to that key.

Select the key of one target with ?key=FILE in its URL. The setting key and
--key are for all targets, and one that has plain backups refuses them.`,
		Example: "zodbrepl keygen -o keys",
		Usual:   "output recovery-key",
		Options: func() app.Options { return &keygenOptions{} },
		Run:     app.Each(runKeygen),
	}
}

type keygenOptions struct {
	app.Common
	output, recovery string
}

func (o *keygenOptions) Flags() []cli.Flag {
	return []cli.Flag{
		app.Needed{StringFlag: app.TextFlag(&o.output, "output o", "",
			"write writer.key and recovery.key into `DIR`, which is created")},
		app.TextFlag(&o.recovery, "recovery-key", "",
			"make no new keys, but derive writer.key again from the recovery.key in `FILE`"),
		o.JSONFlag(),
	}
}

// keygenDocument is the result of keygen in JSON.
type keygenDocument struct {
	ID       string `json:"key_id"`
	Writer   string `json:"writer_key_path"`
	Recovery string `json:"recovery_key_path"`
}

func runKeygen(_ context.Context, o *keygenOptions, out *ui.Console) error {
	if strings.Contains(o.output, "://") {
		return fault.New(fault.Usage, "keygen: --output is a URL").Remedy("give a directory of this host")
	}
	dir := site.Absolute(o.output)
	if o.Given["recovery-key"] {
		return deriveWriterKey(o.recovery, dir, out)
	}
	key, err := encrypted.Generate(dir)
	if err != nil {
		return err
	}
	doc := keygenDocument{key.ID(), filepath.Join(dir, "writer.key"), filepath.Join(dir, "recovery.key")}
	return out.Report(doc, func(w io.Writer) {
		plain.Fprintf(w, "created the keys with the id %s; both files are secret\n\n", doc.ID)
		plain.Fprintf(w, "%s\n  Copy it to the master, for the user that runs the backups, and give its\n"+
			"  path in the setting key. It cannot decrypt transactions or blobs.\n", doc.Writer)
		plain.Fprintf(w, "%s\n  Keep it in two safe places, and not on the master. A recovery, a drill and\n"+
			"  a standby need it. If it is lost, so are the encrypted backups.\n", doc.Recovery)
		const target = "s3://BUCKET/PREFIX"
		plain.Fprintf(w, "\nOnly a new, empty target can be encrypted, and the setting key is for all\n"+
			"targets. If one has plain backups, leave key unset. Add the new one to the\n"+
			"setting targets, with the master's path of the key as its first option:\n  %q\n"+
			"Or ship to it, with the URL in quotes:\n  zodbrepl ship --key %s --target '%s'\n",
			transport.WithKey(target, doc.Writer), fault.Quote(doc.Writer), target)
	})
}

func deriveWriterKey(recovery, dir string, out *ui.Console) error {
	encrypted.Receive(recovery)
	key, err := encrypted.ReadKey(recovery)
	if err != nil {
		return err
	}
	if !key.CanRecover() {
		return fault.New(fault.Usage, "keygen: %s is a writer.key", recovery).Keeping("nothing was written").
			Remedy("use that file on the master as it is, or give the recovery.key")
	}
	if err := key.DeriveWriter(dir); err != nil {
		return err
	}
	doc := keygenDocument{key.ID(), filepath.Join(dir, encrypted.WriterFile), site.Absolute(recovery)}
	return out.Report(doc, func(w io.Writer) {
		plain.Fprintf(w, "derived %s, with the id %s; the file is secret\n", doc.Writer, doc.ID)
	})
}
