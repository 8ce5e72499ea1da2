package history

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Validate checks that the entry is within its bounds and does not contradict itself.
func (e *Entry) Validate() error {
	if e.Format > PatchFormat {
		return fault.Later(nil, "an entry", e.Format, PatchFormat)
	}
	if e.Format < MigratedFormat {
		return fmt.Errorf("format %d, this program knows %d", e.Format, Format)
	}
	if err := e.Name.Validate(); err != nil {
		return err
	}
	if err := errors.Join(id("lineage", e.Lineage), id("node", e.Node), text("host", e.Host), text("path", e.Path),
		text("version", e.Version)); err != nil {
		return err
	}
	if err := wholeSeconds("created_at", e.Created); err != nil {
		return err
	}
	if err := e.validatePrevious(); err != nil {
		return err
	}
	if err := e.validateParts(); err != nil {
		return err
	}
	return e.validatePatch()
}

func wholeSeconds(name string, t time.Time) error {
	if t.Nanosecond() != 0 || t.Location() != time.UTC || t.Year() < 1970 || t.Year() > 9999 {
		return errors.New(name + ": want a time in UTC, in whole seconds")
	}
	return nil
}

func (e *Entry) validatePrevious() error {
	if e.Kind == Begin {
		if e.Previous != nil || e.Name != (Name{1, 0}) {
			return fmt.Errorf("a begin entry must be number 0 of epoch 1 and have no previous entry")
		}
		return nil
	}
	if e.Previous == nil {
		return errors.New("no previous entry")
	}
	if err := e.Previous.Validate(); err != nil {
		return fmt.Errorf("previous: %w", err)
	}
	p := e.Previous.Name
	if (e.Kind == Promoted) != (e.Number == 0) {
		return fmt.Errorf("number %d: a promoted entry must have number 0, and no other entry may", e.Number)
	}
	if e.Kind == Promoted && (p.Epoch >= e.Epoch || e.Epoch-p.Epoch > MaxLeap) {
		return fmt.Errorf("epoch %d after epoch %d", e.Epoch, p.Epoch)
	}
	if e.Kind != Promoted && p.Next() != e.Name {
		return fmt.Errorf("it follows %s", p)
	}
	return nil
}

func (e *Entry) validateParts() error {
	switch wants := e.Kind; {
	case !e.Kind.known():
		return fmt.Errorf("kind %.40q is not known", string(e.Kind))
	case (e.Data != nil) != wants.Increment():
		return errors.New("data: required in a full backup or a delta, not allowed in other entries")
	case (e.Offer != nil) != (wants == Offered):
		return errors.New("offer: required in an offer, not allowed in other entries")
	case (e.Promotion != nil) != (wants.Closes() || wants == Promoted):
		return errors.New("promotion: required in a taken, closed or promoted entry, not allowed in other entries")
	case e.Adopted && !wants.Increment():
		return errors.New("adopted: only allowed in a full backup or a delta")
	}
	switch {
	case e.Data != nil:
		return e.Data.validate(e)
	case e.Offer != nil:
		return errors.Join(id("successor", e.Offer.Successor), text("successor_host", e.Offer.SuccessorHost),
			text("target", e.Offer.Target),
			id("acceptance", e.Offer.Acceptance))
	case e.Promotion != nil:
		return e.Promotion.validate(e)
	}
	return nil
}

func (k Kind) known() bool {
	switch k {
	case Begin, Full, Delta, Offered, Withdrawn, Taken, Closed, Promoted:
		return true
	}
	return false
}

func (d *Data) validate(e *Entry) error {
	stamp, err := d.stamp(e.Kind)
	if err != nil {
		return err
	}
	if err := d.Chain.Validate(); err != nil {
		return fmt.Errorf("chain: %w", err)
	}
	if b, err := hex.DecodeString(d.MD5); err != nil || len(b) != md5.Size || strings.ToLower(d.MD5) != d.MD5 {
		return fmt.Errorf("md5 %.80q", d.MD5)
	}
	none := d.Transactions == 0
	empty := none && e.Kind == Delta && d.Empty()
	switch {
	case e.Kind == Full && (d.Start != 0 || d.Chain != e.Name):
		return fmt.Errorf("a full backup starts at 0 and begins its chain; this one starts at %d, in chain %s",
			d.Start,
			d.Chain)
	case e.Kind == Delta && d.Reason != "":
		return errors.New("reason: only allowed in a full backup")
	case e.Kind == Delta && (d.Start < filestorage.MagicSize || d.Chain.Compare(e.Name) >= 0 || none && !empty):
		return fmt.Errorf("a delta continues a chain with transactions; this one has %d, starts at %d, in chain %s",
			d.Transactions, d.Start, d.Chain)
	case empty && d.Blobs == nil && !e.Adopted:
		return errors.New("a delta without transactions must list blobs or be adopted")
	case d.Position <= d.Start && !empty:
		return fmt.Errorf("position %d is not after start %d", d.Position, d.Start)
	case d.Transactions < 0 || d.Transactions > d.Position || none != (d.FirstTID == 0) ||
		!empty && none != (d.LastTID == 0):
		return fmt.Errorf("%d transactions from %s to %s", d.Transactions, d.FirstTID, d.LastTID)
	case d.StoredSize < 0 || (d.StoredSize == 0) != empty || d.StoredSize > maxBytes:
		return fmt.Errorf("stored_bytes %d", d.StoredSize)
	case !d.sums(e.Kind):
		return fmt.Errorf("chain_stored_bytes %d, chain_blob_bytes %d", d.ChainStored, d.ChainBlobs)
	case d.RawTreeSHA256 == (Hash{}) && !e.IsMigrated() || d.StoredSHA256 == (Hash{}):
		return errors.New("no hash of the raw or the stored bytes")
	case d.RawTreeSHA256 != (Hash{}) && e.IsMigrated():
		return fmt.Errorf("raw_tree_sha256: must be 0s in format %d", e.Format)
	}
	if d.Blobs != nil {
		if err := d.Blobs.validate(stamp); err != nil {
			return err
		}
	}
	return errors.Join(optional("reason", d.Reason), d.Boundary.Validate())
}

// sums reports whether the sums of the chain have at least what this increment adds, and those of a full no more.
func (d *Data) sums(k Kind) bool {
	own := *d
	own.Sum(nil)
	stored, blobs := d.ChainStored-own.ChainStored, d.ChainBlobs-own.ChainBlobs
	return stored >= 0 && blobs >= 0 && max(d.ChainStored, d.ChainBlobs) <= maxSum && (k != Full || stored+blobs == 0)
}

// suffixes are those of repozo's file names, and the one that repozo does not know.
var suffixes = map[string]string{"none": "", "gzip": "z", "zstd": "zst"}

// stamp returns the stamp in the name of the stored file, which must be the name that the kind and the codec give.
func (d *Data) stamp(k Kind) (string, error) {
	suffix, ok := suffixes[d.Codec]
	if !ok {
		return "", fmt.Errorf("codec %.40q is not known", d.Codec)
	}
	ext := ".fs" + suffix
	if k == Delta {
		ext = ".deltafs" + suffix
	}
	stamp, ok := strings.CutSuffix(d.File, ext)
	if !ok || !isStamp(stamp) {
		return "", fmt.Errorf("file %.80q: want a stamp and %s", d.File, ext)
	}
	return stamp, nil
}

func isStamp(s string) bool {
	_, err := time.Parse(stampLayout, s)
	return err == nil && len(s) == len(stampLayout)
}

func (l *BlobList) validate(stamp string) error {
	switch {
	case l.File != stamp+".blobs":
		return fmt.Errorf("blobs: file %.80q: want %s.blobs", l.File, stamp)
	case l.SHA256 == (Hash{}):
		return errors.New("blobs: no hash of the list")
	case l.Count < 1 || l.Count > maxBytes>>8:
		return fmt.Errorf("blobs: count %d", l.Count)
	case l.Bytes < 0:
		return fmt.Errorf("blobs: blob_bytes %d", l.Bytes)
	}
	return nil
}

func (p *Promotion) validate(e *Entry) error {
	if err := id("promotion", p.ID); err != nil {
		return err
	}
	if e.Kind != Promoted {
		if p.Boundary != nil || p.Drained || p.NewestStamp != "" || len(p.Led) > 0 {
			return fmt.Errorf("a %s entry may contain only the id of the promotion", e.Kind)
		}
		return nil
	}
	if p.Boundary == nil || len(p.Led) > maxLed {
		return fmt.Errorf("a promoted entry has a boundary, and at most %d promotions that led to it", maxLed)
	}
	if p.NewestStamp != "" && !isStamp(p.NewestStamp) {
		return fmt.Errorf("newest_stamp %.40q", p.NewestStamp)
	}
	for i, r := range p.Led {
		if err := r.Validate(); err != nil {
			return fmt.Errorf("led: %w", err)
		}
		if r.Number != 0 || r.Epoch < 2 || r.Epoch > e.Previous.Epoch || i > 0 && r.Epoch <= p.Led[i-1].Epoch {
			return fmt.Errorf("led: %s does not lead to epoch %d after %s", r, e.Epoch, e.Previous)
		}
	}
	if e.IsMigrated() {
		return p.Boundary.validatePosition()
	}
	return p.Boundary.Validate()
}

// Validate checks the bounds.
func (b Boundary) Validate() error {
	err := b.validatePosition()
	if err == nil && b.EndHash == (Hash{}) {
		err = errors.New("no end hash")
	}
	return err
}

func (b Boundary) validatePosition() error {
	if b.Position < filestorage.MagicSize || b.Position > maxBytes {
		return fmt.Errorf("position %d is not a commit boundary of a Data.fs", b.Position)
	}
	return nil
}

// id checks a random id: a UUID in its usual form, as uuid.NewString returns it.
func id(name, s string) error {
	if u, err := uuid.Parse(s); err != nil || u.String() != s {
		return fmt.Errorf("%s %.80q: not a UUID in lower case", name, s)
	}
	return nil
}

func text(name, s string) error {
	if s == "" {
		return fmt.Errorf("no %s", name)
	}
	return optional(name, s)
}

func optional(name, s string) error {
	if len(s) > maxText {
		return fmt.Errorf("%s: longer than %d bytes", name, maxText)
	}
	if s != Printable(s) {
		return fmt.Errorf("%s %.80q: characters that cannot be printed", name, s)
	}
	return nil
}
