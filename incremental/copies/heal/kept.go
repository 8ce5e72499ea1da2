package heal

import (
	"context"
	"crypto/rand"
	"io/fs"
	"regexp"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/clock"
)

// KeptDir has the files of a repository that were replaced, as they were stored, until RemoveKept ends them.
const KeptDir = "damaged"

// keptFor is how long a replaced file can be examined for the cause of its damage.
const keptFor = 30 * 24 * time.Hour

// keptDay is the layout of the day in the name of a kept file. A file that is renamed keeps its old time.
const keptDay = "20060102"

// keptNames matches the names of kept files. Those of release 1.0 have no day.
var keptNames = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\.(?:(\d{8})-)?[a-z2-7]{8}$`) })

func keptName(ctx context.Context, name string) string {
	now := clock.Now(ctx)
	return KeptDir + "/" + strings.ReplaceAll(name, "/", "_") + "." + now.UTC().Format(keptDay) + "-" +
		strings.ToLower(rand.Text()[:8])
}

// RemoveKept removes the files that were replaced more than keptFor ago, unless the repository has a finding. It
// leaves files of other names. A crash leaves some of them for the next call.
func RemoveKept(ctx context.Context, place backend.Place, now time.Time) error {
	storage := backend.StorageOf(place)
	files, err := dirlimit.ListIfAny(ctx, storage, KeptDir)
	if err != nil {
		return err
	}
	var old []string
	for _, f := range files {
		if since, ok := keptSince(f); ok && now.Sub(since) > keptFor {
			old = append(old, KeptDir+"/"+f.Name())
		}
	}
	if old == nil {
		return nil
	}

	findings := finding.Open(ctx, "", place)
	if _, isDamaged := findings.Get(finding.DamagedRepository); isDamaged || findings.Err() != nil {
		return findings.Err()
	}
	return storage.Remove(ctx, old...)
}

// keptSince returns a time at which a file had been replaced, or for a name without a day, when it was written.
func keptSince(f fs.DirEntry) (time.Time, bool) {
	match := keptNames().FindStringSubmatch(f.Name())
	fi, err := f.Info()
	switch {
	case match == nil, err != nil, !fi.Mode().IsRegular():
		return time.Time{}, false
	case match[1] == "":
		return fi.ModTime(), true
	}
	day, err := time.Parse(keptDay, match[1])
	return day.AddDate(0, 0, 1), err == nil
}
