package streams

import (
	"context"
	"io"
)

// Opener is the part of backend.Source that opens files.
type Opener interface {
	Open(ctx context.Context, name string) (io.ReadCloser, error)
}

// BeginningOpener is a bucket or an SFTP server, whose Open makes it send up to the whole file however little is read,
// or a layer above one. Embedding an interface hides the method, so each layer declares it. A layer without it only
// causes more traffic.
type BeginningOpener interface {
	// OpenBeginning is Open, but requests only so many bytes. A reader that goes further costs another request.
	OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error)
}

// OpenBeginning opens a file of which only so many bytes are likely to be read. The reader has the whole file.
func OpenBeginning(ctx context.Context, src Opener, name string, bytes int64) (io.ReadCloser, error) {
	if remote, ok := src.(BeginningOpener); ok {
		return remote.OpenBeginning(ctx, name, bytes)
	}
	return src.Open(ctx, name)
}

// TryOpen returns the error of opening a file, without requesting its content.
func TryOpen(ctx context.Context, src Opener, name string) error {
	f, err := OpenBeginning(ctx, src, name, 0)
	if err == nil {
		f.Close()
	}
	return err
}
