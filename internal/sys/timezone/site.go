package timezone

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

// site is a property of the process, as time.Local is: URLs with a time in them are parsed at every level.
var site atomic.Pointer[func() (*time.Location, error)]

// SetSite says how to find the zone of the site. find returns nil if the site has named none. It is called at most
// once, and only by a process that needs the zone. A nil find means no zone.
func SetSite(find func() (*time.Location, error)) {
	if find == nil {
		site.Store(nil)
		return
	}
	site.Store(new(sync.OnceValues(find)))
}

// Site returns the zone of the site: nil if it has named none, and an error if that cannot be determined.
func Site() (*time.Location, error) {
	if find := site.Load(); find != nil {
		return (*find)()
	}
	return nil, nil
}

// SiteOr returns the zone of the site, or else another one. It is for callers that name the zone in their output, or
// for which a wrong zone does no harm.
func SiteOr(other *time.Location) *time.Location {
	zone, _ := Site()
	return cmp.Or(zone, other)
}
