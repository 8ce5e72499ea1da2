package zeo

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
)

const (
	// blobChunk is how much of a blob is in a message, as the real server sends it.
	blobChunk = 59000
	// blobsAtOnce is how many blobs are read for one client. If their directory hangs, each keeps a thread, of which
	// Go allows 10,000.
	blobsAtOnce = 4
)

// sendBlob sends a blob while the client gets answers to other requests. Nobody waits for the end of it: the blob
// directory may hang.
func (c *client) sendBlob(ctx context.Context, id any, args tuple) (any, error) {
	ids, err := idsIn(args, 2)
	if err != nil {
		return nil, err
	}
	select {
	case c.blobs <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	id = pickled(appendValue(nil, id)) // so that the request is not kept
	go func() {
		err := c.readBlob(ctx, filestorage.OID(ids[0]), filestorage.TID(ids[1]))
		<-c.blobs
		_ = c.conclude(ctx, id, "sendBlob", false, nil, err)
		c.flush()
	}()
	return nil, errAnswered
}

// readBlob sends the content of a blob. receiveBlobStop makes it whole for the client, so it does not follow an error.
func (c *client) readBlob(ctx context.Context, oid filestorage.OID, tid filestorage.TID) error {
	v, _ := c.storage.view()
	if v.blobs == "" {
		return posKeyError("this server has no blobs", oid, tid)
	}
	layout, err := filestorage.FindBlobLayout(v.blobs)
	if err != nil {
		return err
	}
	path := filepath.Join(v.blobs, layout.Path(oid, tid))
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return posKeyError("No blob file at "+path, oid, tid)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	send := func(name string, args ...any) {
		c.post(0, true, name, tuple(args))
		c.flush()
	}
	send("receiveBlobStart", oid, tid)
	for b := make([]byte, blobChunk); err == nil; {
		var n int
		if n, err = f.Read(b); n > 0 {
			send("receiveBlobChunk", oid, tid, lent(b[:n]))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err != io.EOF {
		return err
	}
	send("receiveBlobStop", oid, tid)
	return nil
}
