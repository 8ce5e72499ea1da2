package backfill

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/nodename"
)

const filesAtOnce = 8

// senderID returns the part of a temporary name that stands for this host, repository and target. It differs from that
// of the shipments, which run meanwhile and remove their own temporary files.
func senderID(ctx context.Context, o Options) (string, error) {
	host, err := nodename.Get(ctx)
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendln(nil, host, o.Repository, o.Target))), err
}

// copier copies files from donors to the target. It is safe for concurrent use.
type copier struct {
	target backend.Place
	sender string
	spool  string // the directory for a file from another host
	space  *reserve.Guard

	locks     backend.Locks // nil: the target has none
	proveLock func() error

	sent, resumed, blobBytes atomic.Int64
}

func newCopier(ctx context.Context, o Options, sender string) *copier {
	c := &copier{target: o.Target, sender: sender, spool: string(o.Repository), space: o.Space,
		locks: backend.LocksOf(o.Target)}
	c.proveLock = sync.OnceValue(func() error { return c.locks.ProveLock(ctx) })
	return c
}

// transfer is a file on its way, in one form.
type transfer struct {
	heal.File
	donors   []*donor
	isBlob   bool
	progress backend.Progress
	data     *repository.Increment // whose data file it is; nil: it is a blob or a list

	isThere bool // an earlier run has published it
}

func (c *copier) tempName(t *transfer) string {
	sum := t.SHA256
	if t.data != nil && t.data.Entry == nil {
		sum = sha256.Sum256([]byte(t.data.DatLine().String()))
	}
	return backend.TransitName(t.Name, sum, c.sender)
}

func (c *copier) copy(ctx context.Context, t *transfer) error {
	if err := c.put(ctx, t); err != nil {
		return err
	}
	return c.publish(ctx, t)
}

// put sends a file under its temporary name, from the first donor that has it intact.
func (c *copier) put(ctx context.Context, t *transfer) error {
	if t.isThere {
		return nil
	}
	var f *fetched
	err := firstOf(ctx, t.donors, func(d *donor) (err error) {
		f, err = c.fetch(ctx, d.place, t)
		return err
	})
	if err != nil {
		return err
	}
	defer f.close()

	sent, err := c.target.Put(ctx, c.tempName(t), f.content, f.content.Size(), t.progress)
	if t.isBlob {
		c.blobBytes.Add(sent)
	} else if t.data != nil {
		c.sent.Add(sent)
		if err == nil {
			c.resumed.Add(max(0, f.content.Size()-sent))
		}
	}
	return err
}

// fetched is a verified file of a donor.
type fetched struct {
	content *streams.StableFile
	close   func()
}

func (c *copier) fetch(ctx context.Context, from backend.Place, t *transfer) (*fetched, error) {
	f, release, err := c.open(ctx, from, t)
	if errors.Is(err, fs.ErrNotExist) {
		err = fault.New(fault.Gap, "%s is missing", fault.Path(from, t.Name))
	}
	if err != nil {
		return nil, err
	}

	got := &fetched{close: func() {
		f.Close()
		release()
	}}
	got.content, err = streams.NewStableFile(f)
	if err == nil {
		err = t.CheckContent(ctx, from, got.content)
	}
	if err != nil {
		got.close()
		return nil, err
	}
	return got, nil
}

// open returns a file in the form that the target gets. release ends the claim on the space of its download.
func (c *copier) open(ctx context.Context, from backend.Place, t *transfer) (f *os.File, release func(), err error) {
	name, isRebuilt := t.Name, false
	if t.data != nil && baseOf(*t.data) != "" {
		stored, err := from.Facts(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		patch := heal.DataOf(*t.data).Patch()
		isRebuilt = stored.Size == patch.Size && t.Size != patch.Size
		if stored.Size != patch.Size && t.Size == patch.Size {
			name = t.data.PatchFile()
		}
	}

	release = func() {}
	if isRebuilt || !heal.IsLocal(from) {
		download := reserve.Write{To: reserve.Dir(c.spool), Bytes: max(t.Size, 0)}
		if release, err = c.space.Claim(ctx, reserve.CanWait, download); err != nil {
			return nil, nil, explainShortage(err)
		}
	}
	if isRebuilt {
		f, err = heal.Rebuild(ctx, from, *t.data, c.spool)
	} else {
		f, err = heal.Fetch(ctx, from, name, c.spool)
	}
	if err != nil {
		release()
	}
	return f, release, err
}

func explainShortage(err error) error {
	if short, ok := errors.AsType[*reserve.Shortage](err); ok {
		return fault.New(errUnsendable, "it does not fit").Because(short).
			Remedy("%s: free some space there, and run the command again", short.Figures())
	}
	return err
}

// publish renames a file into place. A file that has the name already stays, and must have the same content.
func (c *copier) publish(ctx context.Context, t *transfer) error {
	if !t.isThere {
		rename := func() error { return c.target.Publish(ctx, c.tempName(t), t.Name) }
		err := backend.Resending(rename, func() error { return c.put(ctx, t) })
		if !errors.Is(err, backend.ErrExists) {
			return err
		}
	}

	if err := c.target.Remove(ctx, c.tempName(t)); err != nil {
		return err
	}
	if err := t.Check(ctx, c.target); heal.IsLost(err) {
		return fault.New(errUnsendable, "another file has one of its names").Because(err).
			Remedy("if %s does not restore that file, move it out of the target", fault.Run("verify"))
	} else if err != nil {
		return err
	}
	return c.extendLock(ctx, t.Name)
}

// extendLock gives a file that the target already had the object lock of a new one.
func (c *copier) extendLock(ctx context.Context, name string) error {
	if c.locks == nil {
		return nil
	}
	if err := c.proveLock(); err != nil {
		return err
	}
	return c.locks.ExtendLock(ctx, name)
}
