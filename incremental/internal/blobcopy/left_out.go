package blobcopy

import (
	"context"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// IsUndecided reports whether nobody has said where the blobs are, or that another tool keeps them.
func (o Options) IsUndecided() bool { return o.Directory == "" && !o.None }

// NoteLeftOut records the finding before an increment is published without its blobs. So a run that dies leaves it
// too, and whoever sees the entry finds it.
func (c *Copier) NoteLeftOut(ctx context.Context, d *history.Data) {
	if c.IsUndecided() && (d.Blobs != nil || c.transformed) && !c.Knows(finding.BlobsLeftOut) {
		c.Findings.Keep(ctx, c.Log, finding.LeftOut(c.Repository.String(), ""))
	}
}

// FindLeftOut ends a backup, also one with nothing new. It returns an error if the chain up to last refers to blobs,
// or may refer to some, and the run had no directory for them. It records that as a finding, or clears the finding.
func (c *Copier) FindLeftOut(ctx context.Context, last repository.Increment) error {
	if !c.IsUndecided() {
		return nil
	}

	ref := last.Entry.Ref()
	var listing *repository.Increment
	var unread error
	if c.Hint.Blobs != ref {
		if listing, unread = c.newestWithBlobs(ctx, last); listing == nil && unread == nil {
			c.Hint.Blobs = ref
		}
	}
	// No list has the blobs of transformed records, so only the finding recalls them.
	isUnknown := c.transformed || c.Knows(finding.BlobsLeftOut) && (c.Hint.Examined != ref || unread != nil)
	if listing == nil && !isUnknown {
		c.Found(ctx, finding.BlobsLeftOut, finding.Recent, c.Repository.String(), nil)
		return nil
	}

	refers, likely := "has transformed records, which may refer", likelyDirectory(c.Live, c.firstBlob(ctx, listing))
	if listing != nil {
		refers = "refers"
	}
	found := finding.LeftOut(c.Repository.String(), likely)
	c.Findings.Keep(ctx, c.Log, found)
	return fault.New(fault.Gap, "%s %s to blobs, and they are not backed up: no blob directory is given", c.Data,
		refers).Keeping("the transactions are backed up").Remedy("%s", fault.NextStep(found.Err()))
}

// newestWithBlobs returns the last increment of a chain that lists blobs, or nil.
func (c *Copier) newestWithBlobs(ctx context.Context, last repository.Increment) (*repository.Increment, error) {
	for last.Entry.Data.Blobs == nil {
		if last.Kind == history.Full {
			return nil, nil
		}
		before, ok, err := c.History.NewestIncrement(ctx, *last.Entry.Previous)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, fault.New(fault.Gap, "the entry before %s is missing", last.Entry.Name)
		}
		if last, err = repository.IncrementOf(before); err != nil {
			return nil, err
		}
	}
	return &last, nil
}

// firstBlob returns a blob of an increment, which may be nil. The zero ID means that none is known.
func (c *Copier) firstBlob(ctx context.Context, inc *repository.Increment) blob.ID {
	if inc != nil {
		for bl, err := range repository.Blobs(ctx, c.Repository, *inc) {
			if err == nil {
				return bl.ID
			}
		}
	}
	return blob.ID{}
}

// likelyDirectory returns the blob directory beside a Data.fs, or beside its directory, that has the sample. Without
// a sample it returns the only blob directory there. "" means that none is likely.
func likelyDirectory(data string, sample blob.ID) string {
	var found []string
	for _, around := range []string{filepath.Dir(data), filepath.Dir(filepath.Dir(data))} {
		entries, _ := os.ReadDir(around) // the result is only a suggestion
		for _, e := range entries {
			dir := filepath.Join(around, e.Name())
			if _, err := os.Stat(filepath.Join(dir, filestorage.BlobLayoutFile)); err != nil {
				continue
			}
			layout, err := filestorage.FindBlobLayout(dir)
			if err != nil || filepath.Ext(dir) == ".old" || filepath.Ext(dir) == ".replaced" {
				continue
			}
			if has, _ := blob.InLayout(dir, layout)(sample); has {
				return dir
			}
			found = append(found, dir)
		}
	}
	if len(found) == 1 && sample == (blob.ID{}) {
		return found[0]
	}
	return ""
}
