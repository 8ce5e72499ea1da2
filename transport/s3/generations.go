package s3

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// A versioned bucket keeps each write of a key, and some stores allow only 1,000. No account of ours may delete a
// version. So a file that is replaced again and again moves to a new key, its next generation, after writesPerKey
// writes:
//
//	standby/ID                          generation 0   writes: 500, next: 1
//	standby/ID.generations/9999999998   generation 1   writes: 500, next: 2
//	standby/ID.generations/9999999997   generation 2   writes: 17              the content of standby/ID
//
// Both numbers are in the object's metadata. The names count down, so that the newest is the first of a listing.
const (
	writesPerKey   = 500 // the rest is for repeated requests, and for writers that race
	generationsExt = ".generations"
	lastGeneration = 9_999_999_999

	metaWrites = "zodbrepl-writes"
	metaNext   = "zodbrepl-next"

	newsName = "zodbrepl.news"
	leaseDir = "readers"
)

const (
	// A bookmark is verified from generation 0 after this time, since another program may have replaced that object.
	bookmarkLasts = time.Hour
	// The first write after a read, within this time, uses its count of the writes.
	countLasts = 10 * time.Second
	// After this many steps from one generation to the next, a listing is cheaper.
	maxSteps = 8
)

// isRewritten reports whether a file may be replaced any number of times.
func isRewritten(name string) bool {
	switch dir, base := path.Split(name); dir {
	case "":
		return base == newsName || base == lockProbeName || base == "zodbrepl.site" || base == "zodbrepl.earlier-blobs"
	case "standby/", leaseDir + "/":
		return true
	case "findings/":
		ext := path.Ext(base)
		return ext == ".damage" || ext == ".begun" || ext == ".held" || ext == ".faulty"
	}
	return false
}

// generationsOf returns the directory of the later generations of a file. An account that may write the file may write
// there: bucket policies allow a reader the one key of the news, and all leases.
func generationsOf(name string) string {
	if name == newsName {
		return leaseDir + "/" + name + generationsExt
	}
	return name + generationsExt
}

// generation is one of the objects of a file.
type generation struct {
	number int
	writes int // of its key; an object without a count has had one
	next   int // the least number of its successor; 0: it has none
}

// of returns the name of the object.
func (g generation) of(file string) string {
	if g.number == 0 {
		return file
	}
	return fmt.Sprintf("%s/%010d", generationsOf(file), lastGeneration-g.number)
}

func (g generation) metadata() map[string]string {
	m := map[string]string{metaWrites: strconv.Itoa(g.writes)}
	if g.next != 0 {
		m[metaNext] = strconv.Itoa(g.next)
	}
	return m
}

func generationIn(number int, metadata map[string]string) generation {
	g := generation{number: number, writes: 1}
	if writes, err := strconv.Atoi(metadata[metaWrites]); err == nil {
		g.writes = min(max(writes, 1), writesPerKey)
	}
	if next, err := strconv.Atoi(metadata[metaNext]); err == nil && next > number && next < lastGeneration {
		g.next = next
	}
	return g
}

// bookmark is the generation in which a file was last found.
type bookmark struct {
	generation
	verified time.Time // when it was reached from generation 0
	read     time.Time // zero: writes and next are not known
}

// generations reads and replaces the files of a bucket that are rewritten.
type generations struct {
	bucket *Bucket

	mu    sync.Mutex
	marks map[string]bookmark // by the names of the files
}

func (gs *generations) bookmarkOf(name string) bookmark {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	return gs.marks[name]
}

func (gs *generations) setBookmark(name string, mark bookmark) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.marks[name] = mark
}

func (gs *generations) dropBookmark(name string) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	delete(gs.marks, name)
}

// Bookmarks implements backend.Bucket.
func (gs *generations) Bookmarks() string {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	numbers := map[string]int{}
	for name, mark := range gs.marks {
		if mark.number > 0 {
			numbers[name] = mark.number
		}
	}
	if len(numbers) == 0 {
		return ""
	}
	text, _ := json.Marshal(numbers) // it has only strings and numbers
	return string(text)
}

// UseBookmarks implements backend.Bucket.
func (gs *generations) UseBookmarks(text string, made time.Time) {
	var numbers map[string]int
	if json.Unmarshal([]byte(text), &numbers) != nil {
		return
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	for name, number := range numbers {
		if _, isKnown := gs.marks[name]; !isKnown && number > 0 && number < lastGeneration {
			gs.marks[name] = bookmark{generation: generation{number: number}, verified: made}
		}
	}
}

// downloadFile is download for a name of the place: it reads the newest generation of a file that is rewritten.
func (gs *generations) downloadFile(ctx context.Context, name string, at, end int64) (*download, error) {
	if !isRewritten(name) {
		return gs.bucket.download(ctx, name, at, end)
	}
	d, _, err := search{gs, name, at, end}.newest(ctx)
	return d, err
}

// search is a download that looks for the newest generation of a file.
type search struct {
	in      *generations
	file    string
	at, end int64
}

// newest returns nil if the file does not exist. It sends one request while the bookmark is right.
func (s search) newest(ctx context.Context) (*download, bookmark, error) {
	now := clock.Now(ctx)
	mark := s.in.bookmarkOf(s.file)
	if mark.number == 0 || now.Sub(mark.verified).Abs() >= bookmarkLasts {
		mark = bookmark{verified: now}
	}
	d, at, err := s.open(ctx, mark.number)
	if d == nil && err == nil && mark.number > 0 { // the bucket may have been emptied
		mark.verified = now
		d, at, err = s.open(ctx, 0)
	}
	if err != nil {
		return nil, mark, err
	}

	for steps := 0; at.next != 0; steps++ {
		later, number, err := s.successor(ctx, at, at.number > 0 && steps < maxSteps)
		if later == nil && err == nil { // its writer has died between the two objects
			break
		}
		_, _ = io.CopyN(io.Discard, d, backend.MaxCreate) // so that the connection is kept
		d.Close()
		if err != nil {
			return nil, mark, err
		}
		d, at = later, number
	}

	mark.generation = at
	mark.read = now
	s.in.setBookmark(s.file, mark)
	return d, mark, nil
}

func (s search) open(ctx context.Context, number int) (*download, generation, error) {
	d, err := s.in.bucket.download(ctx, generation{number: number}.of(s.file), s.at, s.end)
	if d == nil {
		return nil, generation{}, err
	}
	return d, generationIn(number, d.metadata), nil
}

// successor opens a later generation than a full one: with mayStep the next one, otherwise the newest.
func (s search) successor(ctx context.Context, full generation, mayStep bool) (*download, generation, error) {
	if mayStep {
		if d, at, err := s.open(ctx, full.next); d != nil || err != nil {
			return d, at, err
		}
	}
	number, err := s.in.newestListed(ctx, s.file)
	if err != nil || number < full.next { // those are of a file that has been removed
		return nil, generation{}, err
	}
	return s.open(ctx, number)
}

// newestListed returns the greatest number among the generations of a file.
func (gs *generations) newestListed(ctx context.Context, file string) (number int, _ error) {
	const page = 3 // a console may have made a "folder" there
	err := gs.bucket.listPart(ctx, dirlimit.Part{Dir: generationsOf(file)}, page, func(e *entry) bool {
		if n, err := strconv.Atoi(e.name); err == nil && !e.dir {
			if g := (generation{number: lastGeneration - n}); n > 1 && path.Base(g.of(file)) == e.name {
				number = g.number
			}
		}
		return number == 0
	})
	return number, err
}

// hasGenerations reports whether the writes of a file are counted. Without versioning, they need not be.
func (gs *generations) hasGenerations(name string) bool {
	return isRewritten(name) && (gs.bucket.hasVersions.Load() || gs.bookmarkOf(name).number > 0)
}

// locate returns the newest generation of a file, and the zero one of a file that does not exist.
func (gs *generations) locate(ctx context.Context, name string) (bookmark, error) {
	if mark := gs.bookmarkOf(name); !mark.read.IsZero() && clock.Now(ctx).Sub(mark.read).Abs() < countLasts {
		return mark, nil
	}
	d, mark, err := search{gs, name, 0, 1}.newest(ctx)
	d.finishStat()
	return mark, err
}

// objectOf returns the name of the object that has the content of a file now.
func (gs *generations) objectOf(ctx context.Context, name string) (string, error) {
	if !gs.hasGenerations(name) {
		return name, nil
	}
	mark, err := gs.locate(ctx, name)
	return mark.of(name), err
}

// replaceFile overwrites a file, and returns the name of its object. The last write of a key goes to the next
// generation too. A crash between the two leaves the new content in the full one, and the next write begins the next.
func (gs *generations) replaceFile(ctx context.Context, name string, p *payload) (object string, _ error) {
	if !gs.hasGenerations(name) {
		gs.dropBookmark(name)
		return name, gs.bucket.overwrite(ctx, name, p)
	}
	mark, err := gs.locate(ctx, name)
	if err != nil {
		return "", err
	}

	if mark.next == 0 {
		if mark.writes++; mark.writes >= writesPerKey {
			listed, err := gs.newestListed(ctx, name)
			if err != nil {
				return "", err
			}
			mark.next = max(listed, mark.number) + 1
		}
		if err := gs.writeGeneration(ctx, name, mark, p); err != nil || mark.next == 0 {
			return mark.of(name), err
		}
	}
	mark.generation = generation{number: mark.next, writes: 1}
	return mark.of(name), gs.writeGeneration(ctx, name, mark, p)
}

func (gs *generations) writeGeneration(ctx context.Context, name string, mark bookmark, p *payload) error {
	p.metadata = mark.metadata()
	err := gs.bucket.overwrite(ctx, mark.of(name), p)
	if err != nil { // the outcome is not known
		mark = gs.bookmarkOf(name)
	}
	mark.read = time.Time{} // another host may be the next to write
	gs.setBookmark(name, mark)
	return err
}

// keepsCount reports whether a file must not be removed: its next writer would begin to count anew, while the key
// keeps its versions. A lease is never written again after its removal.
func (gs *generations) keepsCount(name string) bool {
	return gs.hasGenerations(name) && !strings.HasPrefix(name, leaseDir+"/")
}

// refuseRemoval answers as the store does to an account that may not delete. The caller then writes a file that counts
// as absent.
func (gs *generations) refuseRemoval(ctx context.Context, name string) error {
	d, err := gs.bucket.stat(ctx, name)
	if d == nil {
		return err
	}
	return fault.New(fs.ErrPermission, "%s is not removed, because its bucket has versioning",
		backend.PathOf(gs.bucket, name)).Keeping(unchanged)
}
