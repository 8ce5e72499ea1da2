package backend

import (
	"context"
	"time"
)

// Bucket has the facts that the answers of an object store have shown so far. Its methods send no request.
type Bucket interface {
	// Now returns the store's time, in whole seconds. It fails if no answer has had a date.
	Now() (time.Time, error)
	// Versions returns nil unless an answer has shown that the bucket has versioning.
	Versions() Versioned
	// Bookmarks returns the keys at which files were found that have moved, as they do in a versioned bucket when they
	// are often replaced; "": none. With UseBookmarks, another process reads such a file without a listing.
	Bookmarks() string
	// UseBookmarks takes the result of Bookmarks, and its time. Those that are old or invalid are not used.
	UseBookmarks(text string, made time.Time)
}

// BucketOf returns the bucket below a place, and nil for any other storage.
func BucketOf(src Source) Bucket {
	place, _ := src.(Place)
	bucket, _ := StorageOf(place).(Bucket)
	return bucket
}

// OldVersions says what a store does with the data of a removed file. Hints store these values. "": it is not known.
type OldVersions string

// The answers of Versioned.AskOldVersions.
const (
	VersioningOff OldVersions = "off"
	RuleExpires   OldVersions = "expire"       // a lifecycle rule removes them
	NoRule        OldVersions = "stay"         // the bucket has no such rule
	RulesDenied   OldVersions = "rules denied" // the account may not read the lifecycle rules
	RulesNotShown OldVersions = "rules hidden" // the store shows no lifecycle rules
)

// Versioned is a bucket that may keep the old versions of removed files.
type Versioned interface {
	// AskOldVersions sends one or two requests. It fails only if the store gives no lasting answer.
	AskOldVersions(ctx context.Context) (OldVersions, error)
	// Prefix is the beginning of all keys of the place.
	Prefix() string
}

// VersionsOf returns the bucket of a place whose answers so far have shown versions, and nil for any other. It sends
// no request.
func VersionsOf(src Source) Versioned {
	if bucket := BucketOf(src); bucket != nil {
		return bucket.Versions()
	}
	return nil
}
