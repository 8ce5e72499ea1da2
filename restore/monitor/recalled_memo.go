package monitor

import (
	"context"
	"encoding/json"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/strictjson"
	"zodbrepl/restore/node"
)

// memo is what a thorough reading has learned of a bucket in which it has found no fault. It may be lost at any time.
type memo struct {
	Where string          `json:"repository"`
	News  repository.News `json:"news"`
	Live  bool            `json:"live_backup_running"` // one that has stopped since may have left a journal
	Head  history.Name    `json:"head"`
	Chain history.Name    `json:"full"`
	// Lists has the names in directories. Of the log it has only the ends of the epochs, without Head.
	Lists   map[string][]string `json:"lists"`
	Files   map[string][]byte   `json:"files"` // that never change
	Blobs   []blob.ID           `json:"blob_sample,omitempty"`
	BlobsOf history.Name        `json:"blob_sample_full,omitzero"`
	Lock    lockSample          `json:"lock_sample,omitzero"`
}

const (
	maxMemo = 4 << 20
	memoExt = ".zodbrepl-listed" // beside the Data.fs of a standby
)

// readWithMemos is readStatus. A fault in a bucket is always reported from a thorough reading.
func readWithMemos(ctx context.Context, o StatusOptions, mayAbridge bool) (Status, error) {
	prepared := o
	buckets := prepared.prepare(ctx, mayAbridge)
	s, err := readStatus(ctx, prepared)
	if err != nil {
		return s, err
	}
	for _, r := range buckets {
		if !r.isBrief {
			s.remember(ctx, r)
		} else if _, ok := s.copyOf(r); !ok {
			return readWithMemos(ctx, o, false)
		}
	}
	if o.WithReach {
		s.readCoverage(ctx, prepared)
		s.LastRollback = lastRollback(ctx, s.Copies, s.Data)
	}
	return s, nil
}

// prepare wraps the sources for one reading, and returns those that are buckets. With mayAbridge, memos are used.
func (o *StatusOptions) prepare(ctx context.Context, mayAbridge bool) (buckets []*recalled) {
	wrap := func(src backend.Source, known func(*recalled) (history.Ref, backend.Source)) backend.Source {
		if !backend.AbilitiesOf(src).Has(backend.StoresObjects) {
			return listOnce(src)
		}
		r := &recalled{Source: src, whole: src, locks: backend.LocksOf(src), failed: map[string]error{},
			memo: memo{Where: src.String(), Lists: map[string][]string{}, Files: map[string][]byte{}}}
		head, own := known(r)
		if seen, ok := seenEnds.Load(src.String()); ok {
			r.ends = append(r.ends, seen.([]history.Name)...)
		}
		r.Source = listOnce(catalog.ShortLog(src, r.ends))
		if r.file != "" {
			m, ok := r.readMemo(ctx)
			r.memo.News, r.down = repository.ReadNews(ctx, src, clock.Now(ctx), m.News)
			if m.Where == r.memo.Where { // also if it is outdated
				r.memo.Blobs = m.Blobs
				r.memo.BlobsOf = m.BlobsOf
			}
			if ok && mayAbridge && r.memo.News.Confirms(m.News) {
				r.abridge(ctx, m, head, own)
			}
			buckets = append(buckets, r)
		}
		return r
	}
	var st node.State
	if o.Data != "" {
		st, _, _ = node.ReadState(ctx, o.Data) // the reading reports the error
	}
	if o.Source != nil {
		o.Source = wrap(o.Source, func(r *recalled) (history.Ref, backend.Source) {
			if st.Role == node.Standby {
				r.file = o.Data + memoExt
			}
			r.ends = catalog.EndsOf(st.Line())
			return st.Applied.Entry, nil
		})
	}
	o.Places = slices.Clone(o.Places)
	for i, p := range o.Places {
		o.Places[i].Source = wrap(p.Source, func(r *recalled) (history.Ref, backend.Source) {
			own := o.Places[0]
			if own.Local == "" || st.Role == node.Standby {
				r.ends = catalog.EndsOf(st.Line())
				return history.Ref{}, nil
			}
			shipped := hints.OfTarget(ctx, own.Source, r.String()).Log
			head := shipped.Head
			r.ends = catalog.HeadsOf(shipped)
			if head != (history.Ref{}) { // so the directory responds
				r.file = filepath.Join(own.Local, hints.ListedFile(r.String()))
				r.own = own.Source
				r.memo.Live, _ = repository.IsLive(backend.Dir(own.Local))
			}
			return head, own.Source
		})
	}
	return buckets
}

func (r *recalled) readMemo(ctx context.Context) (m memo, ok bool) {
	b, err := loadMemo(ctx, r.file)
	if err != nil || strictjson.Decode(b, &m) != nil || m.Lists == nil || m.Files == nil {
		return m, false
	}
	return m, m.Where == r.memo.Where && m.Live == r.memo.Live
}

// copyOf returns the copy that a bucket is, if the reading has found no fault there.
func (s Status) copyOf(r *recalled) (c Copy, ok bool) {
	where := r.String()
	i := slices.IndexFunc(s.Copies, func(c Copy) bool { return c.Where == where })
	if i < 0 || r.isUnsure || slices.ContainsFunc(s.unread, func(u unreadRecord) bool { return u.where == where }) {
		return c, false
	}
	c = s.Copies[i]
	return c, c.Problem == "" && c.isCounted() && !c.lock.hasFault() && (!c.followed || s.Follows())
}

func mayHaveFinding(ctx context.Context, r *recalled) bool {
	record := finding.Open(ctx, "", r)
	return record.Err() != nil || len(record.All()) > 0
}

// remember stores the memo of a thorough reading, or removes the last one.
func (s Status) remember(ctx context.Context, r *recalled) {
	b, _ := s.memoOf(ctx, r)
	storeMemo(ctx, r.file, b)
}

func (s Status) memoOf(ctx context.Context, r *recalled) (encoded []byte, ok bool) {
	c, ok := s.copyOf(r)
	if !ok || mayHaveFinding(ctx, r) {
		return nil, false
	}
	newest, err := repository.ReadLog(r).Read(ctx, c.newest.Entry.Name)
	if err != nil || newest.IsMigrated() {
		return nil, false
	}
	m := r.memo
	m.Head, m.Chain = newest.Name, newest.Data.Chain
	m.Lists[history.Dir] = endsOfEpochs(m.Lists[history.Dir])
	if !c.followed && c.journaled == 0 { // only a live backup of this master would write one
		m.Lists[journal.Dir] = []string{}
	}
	m.News = m.News.Bookmarked(r.whole)

	// With versioning, or where an account may not delete, the remains of ended records stay for ever.
	held, err := holds.Read(ctx, r, clock.Now(ctx))
	hasHolds := err != nil || len(held.Holds) > 0
	m.Lists[findingsDir] = slices.DeleteFunc(m.Lists[findingsDir], func(name string) bool {
		return name != path.Base(holds.File) || !hasHolds
	})
	if nodes, ok := m.Lists[standbyDir]; ok {
		m.Lists[standbyDir] = slices.DeleteFunc(nodes, func(node string) bool {
			return repository.IsRetiredStatus(m.Files[standbyDir+"/"+node])
		})
	}
	maps.DeleteFunc(m.Files, func(name string, _ []byte) bool {
		return path.Dir(name) == standbyDir || path.Dir(name) == findingsDir
	})
	encoded, err = json.Marshal(m)
	return encoded, err == nil
}

// endsOfEpochs returns the entries of number 0 in a sorted listing, and the last ones of all epochs but the newest.
func endsOfEpochs(listed []string) []string {
	ends := []string{}
	var before history.Name
	for _, file := range listed {
		name, err := history.ParseName(file)
		if err != nil {
			continue
		}
		if before.Number > 0 && name.Epoch != before.Epoch {
			ends = append(ends, before.String())
		}
		if before = name; name.Number == 0 {
			ends = append(ends, file)
		}
	}
	return ends
}

// recalledBlobs is firstBlobs. The list of a full backup may have megabytes, and a store bills what it has sent before
// the reader stops. So the sample comes from the master's repository, or else from the memo while the chain lasts.
func recalledBlobs(ctx context.Context, src backend.Source, newest history.Record) []blob.ID {
	r, ok := src.(*recalled)
	if !ok {
		return firstBlobs(ctx, src, newest)
	}
	isKnown := r.memo.BlobsOf == newest.Data.Chain // a pack may have removed the blobs of another chain
	if isKnown && (r.isBrief || r.own == nil && len(r.memo.Blobs) > 0) {
		return r.memo.Blobs
	}
	var sample []blob.ID
	if r.own != nil {
		sample = firstBlobs(ctx, r.own, newest)
	}
	if sample == nil {
		sample = firstBlobs(ctx, src, newest)
	}
	r.memo.Blobs = sample
	r.memo.BlobsOf = newest.Data.Chain
	return sample
}
