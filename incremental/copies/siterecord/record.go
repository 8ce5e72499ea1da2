// Package siterecord keeps the site's record in a target, zodbrepl.site: the master's retention policy and time zone,
// and its last sign of life. A [Keeper] writes it on the master, and [Ask] reads it on a host that is being set up.
//
// Promises:
//
//   - A new master prunes a target by no shorter policy than its predecessor did, until a person changes its settings.
//   - A master counts as gone only if its live backup has stopped writing the record. Any doubt is Unknown.
//   - A target that has lost all its files gets no record before a shipment has refilled it.
//
// No decision about the history depends on the record, and no recovery needs it.
package siterecord

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

const (
	fileName = "zodbrepl.site"
	maxFile  = 16 << 10
	format   = 1
)

// The intervals of the signs of life. All hosts of a site must agree on them, so only tests change them.
var (
	// RenewEvery is how often a master rewrites the record. Each time costs two requests, and a version in a bucket.
	RenewEvery = 5 * time.Minute
	// Silence is the time without a sign after which a live backup has ended. It leaves room for some retries.
	Silence = RenewEvery + 2*time.Minute
)

// record is the content of the file.
type record struct {
	Format int `json:"format"`
	master
	Seen   time.Time `json:"seen_at"`
	IsLive bool      `json:"live,omitempty"` // a service renews the record; otherwise each backup or shipment does
	settings
	// Inherited has the rules of earlier masters that retain more than Keep.
	Inherited rules `json:"inherited_keep,omitempty"`
}

// master identifies the writer of a record.
type master struct {
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	Host    string `json:"host"`
}

// settings are a Policy as it is stored.
type settings struct {
	Keep     rules  `json:"keep,omitempty"`
	Prunes   bool   `json:"prunes,omitempty"`
	TimeZone string `json:"time_zone,omitempty"`
}

// read returns the record of a target. ok is false if it is missing, damaged or of a later format.
func read(ctx context.Context, target backend.Source) (r record, ok bool, err error) {
	content, err := backend.ReadSmall(ctx, target, fileName, maxFile)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fault.Corrupt):
		return record{}, false, nil
	case err != nil:
		return record{}, false, err
	}
	r, ok = decode(content)
	return r, ok, nil
}

func decode(content []byte) (r record, ok bool) {
	if json.Unmarshal(content, &r) != nil || r.Format != format || r.Seen.IsZero() {
		return record{}, false
	}
	if !r.Keep.areValid() || !r.Inherited.areValid() {
		return record{}, false
	}
	return r, true
}

func (r record) encode() []byte {
	content, _ := json.Marshal(r) // it has only numbers, strings and a time of our clock
	return append(content, '\n')
}
