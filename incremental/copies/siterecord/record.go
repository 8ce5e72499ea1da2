// Package siterecord keeps the site's record in a target, zodbrepl.site: the master's retention policy and time zone.
// A [Keeper] writes it on the master, and [Ask] reads it on a host that is being set up.
//
// Promises:
//
//   - A new master prunes a target by no shorter policy than its predecessor did, until a person changes its settings.
//   - The record is written only if it is missing, or the master or its settings have changed.
//   - A target that has lost all its files gets no record before a shipment has refilled it.
//
// No decision about the history depends on the record, and no recovery needs it.
package siterecord

import (
	"bytes"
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

// record is the content of the file.
type record struct {
	Format int `json:"format"`
	master
	// Seen is when the record was written. In the master's hint, it is when the target was last found to have it.
	Seen time.Time `json:"seen_at"`
	// IsLive is set only by release 1.2, whose init takes a master for gone that no longer renews such a record.
	IsLive bool `json:"live,omitempty"`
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

// saysTheSame reports whether two records differ only in their times.
func (r record) saysTheSame(other record) bool {
	other.Seen = r.Seen
	return bytes.Equal(r.encode(), other.encode())
}

func (r record) encode() []byte {
	content, _ := json.Marshal(r) // it has only numbers, strings and a time of our clock
	return append(content, '\n')
}
