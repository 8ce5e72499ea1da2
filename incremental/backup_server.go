package incremental

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// findServer finds out whether the server writes to Data.fs. If it writes to another file, that file is the database,
// and the run backs it up in the place of Data.fs. It is called after settle, which finds the last increment.
func (b *backup) findServer(ctx context.Context) (err error) {
	var known filestorage.KnownFile
	if b.last != nil {
		known = repository.SourceOf(*b.last.Entry, b.src.Path)
	}
	if b.server, err = filestorage.FindServer(ctx, b.live, known); err != nil {
		return err
	}
	if b.server.Astray {
		b.findings.KeepAstray(ctx, b.Log, b.live, b.server)
	}
	if b.server.File == "" {
		return nil
	}
	f, err := os.Open(b.server.File) // durable.Open would not follow this link
	if err != nil {
		return err
	}
	b.file.Close() // it may be nil or closed
	b.file = f
	if b.data, err = readLive(ctx, f, b.Data, b.Moved); err != nil {
		return err
	}
	return b.identify()
}

// settleAstray clears the finding of a server that was astray, if its file was rescued since or the operator accepts
// the loss, and otherwise warns once. It is called when the run has accepted Data.fs.
//
// Nothing else shows that Data.fs has the last commit of that server: not that the server has stopped, nor
// Data.fs.tmp, which may be a copy, or that of the next server.
func (b *backup) settleAstray(ctx context.Context) {
	switch f, ok := b.findings.Get(finding.ReplacedUnderServer); {
	case b.server.Astray:
		return
	case b.Replaced:
		b.found(ctx, finding.ReplacedUnderServer, finding.Broad, b.live, nil)
	case ok && !f.Found.IsZero() && filestorage.LastRescue(b.live).After(f.Found):
		b.found(ctx, finding.ReplacedUnderServer, finding.Recent, b.live, nil)
	}
	f, stays := b.findings.Get(finding.ReplacedUnderServer)
	reason := ""
	if stays {
		reason = fmt.Sprint(f.Found.Unix())
	}
	b.hint.Warn(b.Log, "astray", reason, "Data.fs was replaced or deleted under its server, and may be missing "+
		"commits", "data", b.Data, "next", fault.Next(f.Err()))
}

// withoutData returns the result of a run that could not open Data.fs, for the reason err. If the server still has the
// deleted file, or if only the magic may be damaged, the run goes on, and the result is nil.
func (b *backup) withoutData(ctx context.Context, err error) error {
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, filestorage.ErrNotFileStorage) {
		return err
	}
	if sight := b.log.Sight(ctx, history.Line{}, b.hint.Log); sight.Known && len(sight.Epochs) > 0 {
		if r, ok, _ := b.log.NewestIncrement(ctx, sight.Line().At); ok {
			if inc, err := repository.IncrementOf(r); err == nil {
				b.last = &inc
			}
		}
	}
	switch failed := b.findServer(ctx); {
	case failed != nil:
	case b.server.File != "", b.last != nil && errors.Is(err, filestorage.ErrNotFileStorage) && b.openHeadless(ctx):
		return nil
	}
	return err
}

// withServer adds what is known of the server to the result of a run. The next step of any other error may be to stop
// the server, so a server that is astray comes first.
func (b *backup) withServer(res BackupResult, err error) (BackupResult, error) {
	res.ServerUnexamined = b.server.Unexamined
	astray := b.server.Err(b.live)
	switch {
	case astray == nil || errors.Is(err, context.Canceled):
	case err != nil:
		err = fault.New(nil, "the backup has failed (%s)", err).Because(astray).Keeping("%s", fault.Kept(err))
	case b.server.File == "":
		res.Damage = fault.New(nil, "").Because(astray).Keeping("the commits since then are not backed up")
	default:
		res.Damage = fault.New(nil, "").Because(astray).Keeping("the commits in that file are backed up so far")
	}
	return res, err
}

// warnOfServer warns, once for each file, if Data.fs is a copy of the file that was backed up, and the server may
// still have that one open. After a pack another file is expected.
func (b *backup) warnOfServer() {
	reason := ""
	if b.server.Unexamined && b.prev != nil {
		reason = fmt.Sprint(b.src.Inode)
	}
	b.hint.Warn(b.Log, "server", reason, "Data.fs is another file than before: cannot determine whether the server "+
		"writes to it", "data", b.Data, "next", "unless the server was started after the file was replaced, run the "+
		"backup as root on the server's host before you stop the server")
}
