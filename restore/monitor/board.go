package monitor

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/node"
)

// Site is what is known of one database: its status as it was last read, and the verdict of a check on that.
type Site struct {
	Storage string    `json:"storage"`
	Read    time.Time `json:"read_at,omitzero"` // zero: not yet
	Verdict
	Status *Status `json:"node_status,omitempty"` // nil: it could not be read

	// Only the page shows these. Past is nil until it was read.
	Past *page.Past   `json:"-"`
	Late []page.Delay `json:"-"` // times in which a standby lacked something

	isOld        bool // the Status could not be refreshed
	isUnpolled   bool // the watch has not read its source to the end lately
	isSearchable bool
}

// Sites is the answer to GET /status.
type Sites struct {
	Level     triage.Level `json:"level"` // the worst of all
	Databases []Site       `json:"databases"`
}

// Board has the last known state of each database of this host, and answers with it over HTTP. It reads memory only:
// it answers even while a place hangs.
type Board struct {
	// MaxAge is the age from which on a state proves nothing any more: its level is at best UNKNOWN.
	MaxAge time.Duration
	// Pasts read what only the page shows, by the name of the database.
	Pasts map[string]*page.PastReader
	// Searches open the repositories that the page searches, by the name of the database.
	Searches map[string]page.OpenRepository
	// Live is the live backup of the only database; nil: none runs in this process.
	Live *Live

	mu       sync.Mutex
	sites    []Site
	searcher page.Search
}

// Set replaces what is known of a database. The databases keep the order in which they were set first.
func (b *Board) Set(s Site) {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.IndexFunc(b.sites, func(o Site) bool { return o.Storage == s.Storage })
	if i < 0 {
		b.sites = append(b.sites, s)
		return
	}
	b.sites[i] = s
}

// Sites returns what is known at a time.
func (b *Board) Sites(now time.Time) Sites {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := Sites{Databases: slices.Clone(b.sites)}
	for i := range all.Databases {
		s := &all.Databases[i]
		var first triage.List
		if old := b.old(*s, now); old != "" {
			first.Add(triage.OldStatus, "", "%s", old)
			s.isOld = true
		}
		if b.Live != nil {
			first = append(first, listOf(b.Live.Findings())...)
		}
		if first != nil {
			v := verdictOf(append(first, listOf(s.Findings)...), s.Summary)
			if s.Findings = v.Findings; triage.Worst(v.Level, s.Level) == v.Level {
				s.Level, s.Summary = v.Level, v.Summary
			}
		}
		all.Level = triage.Worst(all.Level, s.Level)
	}
	return all
}

// old returns why a state proves nothing any more, or "".
func (b *Board) old(s Site, now time.Time) string {
	switch age := now.Sub(s.Read); {
	case s.Read.IsZero():
		return "the status is being read for the first time"
	case age > b.MaxAge:
		return fmt.Sprintf("the status could not be refreshed for %s", units.Elapsed(age))
	}
	return ""
}

// String returns a line for each database.
func (a Sites) String() string {
	lines := make([]string, len(a.Databases))
	for i, s := range a.Databases {
		lines[i] = fmt.Sprintf("%s %s - %s", plain.Line(s.Storage), s.Level, plain.Line(s.Summary))
	}
	return strings.Join(lines, "\n")
}

// Metrics returns the metrics of all databases, as a check writes them.
func (a Sites) Metrics() Metrics {
	m := Metrics{}
	for _, s := range a.Databases {
		if s.Read.IsZero() {
			m.set("zodbrepl_check_level", float64(s.Level), "storage", s.Storage)
			continue
		}
		m.SetVerdict(s.Storage, s.Verdict, s.Read)
		if s.Status != nil {
			m.SetStatus(s.Storage, *s.Status, s.Verdict)
		}
	}
	return m
}

// Handler answers for all databases.
//
//	GET /          200, the page for people
//	GET /transactions   the page that searches the repository of a database; only it reads more than memory
//	GET /status    200, Sites in JSON
//	GET /healthz   200 when each database is OK or WARNING, 503 otherwise
//	GET /role      200, the role of a database: ?storage=NAME is needed when there are several
//	GET /role?is=ROLE and GET /metrics are those of [Health.Handler].
//
// There are no other paths.
func (b *Board) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, q *http.Request) {
		all := b.Sites(time.Now())
		var reading sync.WaitGroup // at the same time, as each may take a moment
		for i := range all.Databases {
			s := &all.Databases[i]
			s.isSearchable = b.Searches[s.Storage] != nil
			reading.Go(func() { s.Past = b.Pasts[s.Storage].Last() })
		}
		reading.Wait()
		sendPage(w, q, all)
	})
	mux.Handle("GET /transactions", searchHandler(&b.searcher, b.Searches))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		sendJSON(w, http.StatusOK, b.Sites(time.Now()))
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, q *http.Request) {
		all, code := b.Sites(time.Now()), http.StatusOK
		if all.Level >= triage.Critical {
			code = http.StatusServiceUnavailable
		}
		respond(w, q, code, all, all.String())
	})
	mux.HandleFunc("GET /role", b.serveRole)
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		all := b.Sites(time.Now())
		m := all.Metrics()
		if b.Live != nil {
			m.SetLive(all.Databases[0].Storage, b.Live)
		}
		sendMetrics(w, m)
	})
	return mux
}

func (b *Board) serveRole(w http.ResponseWriter, q *http.Request) {
	now, name := time.Now(), q.URL.Query().Get("storage")
	found := b.Sites(now).Databases
	if name != "" {
		found = slices.DeleteFunc(found, func(s Site) bool { return s.Storage != name })
	}
	switch {
	case len(found) != 1:
		http.Error(w, "name a database of this host: /role?storage=NAME", http.StatusBadRequest)
	case found[0].Status == nil || b.old(found[0], now) != "":
		http.Error(w, "not known: "+plain.Line(found[0].Summary), http.StatusServiceUnavailable)
	default:
		respondRole(w, q, node.Role(found[0].Status.Role))
	}
}
