package backend

import (
	"time"
)

// Bucket has the facts that the answers of an object store have shown so far. Its methods send no request.
type Bucket interface {
	// Now returns the store's time, in whole seconds. It fails if no answer has had a date.
	Now() (time.Time, error)
	// Versions returns nil unless an answer has shown that the bucket has versioning.
	Versions() Versioned
}

// BucketOf returns the bucket below a place, and nil for any other storage.
func BucketOf(src Source) Bucket {
	place, _ := src.(Place)
	bucket, _ := StorageOf(place).(Bucket)
	return bucket
}
