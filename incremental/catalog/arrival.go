package catalog

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// Arrival is the lease of an older chain that is being copied into a repository. It keeps a prune away like that of a
// reader. It also says that a file of the chain may be there before its entry, which would otherwise show a loss. Its
// name is known, so the next run ends the lease of one that was killed.
type Arrival struct {
	place   backend.Place
	chain   repository.Stamp
	renewed time.Time
}

// NewArrival returns the lease for a chain. It does no I/O.
func NewArrival(place backend.Place, chain repository.Stamp) *Arrival {
	return &Arrival{place: place, chain: chain}
}

// The name of an Arrival ends with ten digits: zeros, or in a versioned bucket the hour, because a chain whose copy
// fails gets a new lease in each run.
const (
	noHour     = "0000000000"
	hourLayout = "2006010215"
)

func arrivalName(chain repository.Stamp, hour string) string {
	return "readers/" + string(chain) + ".000000" + hour
}

func isArrival(lease repository.Reader, chain repository.Stamp) bool {
	return strings.HasPrefix(lease.File, arrivalName(chain, ""))
}

// Renew writes the lease, unless it has done so within the last hour.
func (a *Arrival) Renew(ctx context.Context) error {
	if time.Since(a.renewed) < time.Hour {
		return nil
	}
	a.renewed = time.Now()
	now := clock.Now(ctx)

	host, _ := nodename.Get(ctx) // it is for people
	content, err := json.Marshal(repository.Reader{Host: host, Renewed: now.UTC().Truncate(time.Second)})
	if err != nil {
		return err
	}
	hour := noHour
	if backend.VersionsOf(a.place) != nil {
		hour = now.UTC().Format(hourLayout)
	}
	return backend.WriteFile(ctx, a.place, arrivalName(a.chain, hour), append(content, '\n'))
}

// Release ends the lease. One that cannot be removed expires.
func (a *Arrival) Release(ctx context.Context) {
	if backend.VersionsOf(a.place) == nil {
		_ = a.place.Remove(ctx, arrivalName(a.chain, noHour))
		return
	}
	leases, _ := repository.ReadReaders(ctx, a.place, "")
	for _, lease := range leases {
		if isArrival(lease, a.chain) {
			_ = a.place.Remove(ctx, lease.File)
		}
	}
}

// IsArriving reports whether a file without an entry belongs to a chain with an Arrival. In doubt it does not.
func IsArriving(ctx context.Context, src backend.Source, past *repository.Past, file string) bool {
	stamp := repository.StampOf(file)
	var chain repository.Stamp // the last one that begins before the file
	for _, inc := range past.Increments {
		if inc.Kind == history.Full && inc.Stamp < stamp {
			chain = inc.Stamp
		}
	}
	leases, _ := repository.ReadReaders(ctx, src, "")
	for _, lease := range leases {
		if !lease.Expired(ctx) && (isArrival(lease, chain) || isArrival(lease, stamp)) {
			return true
		}
	}
	return false
}
