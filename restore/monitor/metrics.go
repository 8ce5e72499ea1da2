package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/node"
)

// Metrics has the values of metrics by name and labels. String returns them in the text format of Prometheus.
//
// Times of a file that is read later are timestamps. Ages and the lag of a watch are seconds: its clock is monotonic.
type Metrics map[string]map[string]float64

// metrics are all that there are, with their help. A counter ends in _total, one with buckets is a histogram, and all
// others are gauges.
var metrics = []struct{ name, help string }{
	{"zodbrepl_check_level", "Result of zodbrepl check: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN."},
	{"zodbrepl_check_timestamp_seconds", "Time of the last zodbrepl check."},
	{"zodbrepl_master", "1 if this host is the master of the database, 0 if it is a standby."},
	{"zodbrepl_node_info", "An id of the Data.fs as a label, the same in each report about it until the next boot."},
	{"zodbrepl_epoch", "Number of the epoch, which grows with each promotion."},
	{"zodbrepl_success_timestamp_seconds", "Start time of the last successful run of an operation."},
	{"zodbrepl_success_duration_seconds", "Duration of the last successful run of an operation."},
	{"zodbrepl_run_seconds", "Duration of the successful runs of an operation that had work to do."},
	{"zodbrepl_failed_runs_total", "Runs of an operation that have failed, by the kind of the error."},
	{"zodbrepl_condition_info", "The condition of zodbrepl status, as a label."},
	{"zodbrepl_finding_timestamp_seconds", "Time of a finding that is not cleared; 0 if it is not known."},
	{"zodbrepl_live_backup_running", "1 if a live backup of the database is running, else 0."},
	{"zodbrepl_data_size_bytes", "Size of Data.fs. On a standby this is its position."},
	{"zodbrepl_last_transaction_timestamp_seconds", "Time of the last transaction in Data.fs."},
	{"zodbrepl_lag_seconds", "How long a standby has been behind the repository that it follows."},
	{"zodbrepl_copy_lag_seconds", "Age of the oldest transaction that a copy of the master is missing; 0 if none."},
	{"zodbrepl_copy_last_transaction_timestamp_seconds", "Time of the last transaction that a copy has."},
	{"zodbrepl_copy_missing_transactions", "Transactions of the master that a copy is missing."},
	{"zodbrepl_copy_missing_bytes", "Size in Data.fs of the transactions that a copy is missing."},
	{"zodbrepl_copy_free_bytes", "Free space on the disk of a repository of this host."},
	{"zodbrepl_copy_full_bytes", "Size of the newest full backup in a repository, an estimate for the next one."},
	{"zodbrepl_copy_size_bytes", "Size of the increments and blobs of a repository of this host."},
	{"zodbrepl_copy_daily_bytes", "Bytes per day that the deltas of recent days have added to a repository."},
	{"zodbrepl_copy_disk_full_timestamp_seconds", "Estimated time at which the disk of a repository will be full."},
	{"zodbrepl_copy_live", "1 if the live backup sends commits to a copy immediately, 0 if only in increments."},
	{"zodbrepl_copy_delivery_seconds", "Time that the live backup took to deliver commits to a copy."},
	{"zodbrepl_copy_verified_timestamp_seconds", "Start time of the last complete verification without errors."},
	{"zodbrepl_copy_partly_verified_timestamp_seconds", "Start time of the last verification with only writer.key."},
	{"zodbrepl_copy_complete_timestamp_seconds", "Start time of the last audit that found all files of a copy."},
	{"zodbrepl_copy_healed_timestamp_seconds", "Time at which files of a copy were last put back, within 30 days."},
	{"zodbrepl_copy_held_bytes", "Size of the expired chains that the largest hold of a kind keeps, without blobs."},
	{"zodbrepl_copy_held_timestamp_seconds", "Time since which a hold of a kind has kept an expired chain."},
	{"zodbrepl_copy_encrypted", "1 if a repository is encrypted, else 0."},
	{"zodbrepl_copy_locked", "1 if a sample of the files of a repository has object locks, else 0."},
	{"zodbrepl_healthy", "1 if GET /healthz of the watch returns 200, else 0."},
	{"zodbrepl_applied_age_seconds", "Time since the standby applied an increment."},
	{"zodbrepl_applied_increments_total", "Increments that this watch has applied."},
	{"zodbrepl_applied_bytes_total", "Bytes that this watch has written to Data.fs."},
	{"zodbrepl_apply_seconds", "Time to verify and apply a full backup, a delta, or several small deltas at once."},
	{"zodbrepl_conditions_total", "Times that this watch entered a condition in which it cannot follow."},
	{"zodbrepl_zeo_clients", "ZEO clients that read the standby."},
	{"zodbrepl_zeo_requests_total", "Requests of ZEO clients."},
	{"zodbrepl_zeo_request_seconds_total", "Time spent answering the requests of ZEO clients."},
	{"zodbrepl_zeo_invalidations_total", "Invalidations that ZEO clients were sent."},
	{"zodbrepl_zeo_refused_writes_total", "Write requests of ZEO clients, which were refused."},
}

// set sets a value. labels are names, each with its value.
func (m Metrics) set(name string, value float64, labels ...string) {
	var b strings.Builder
	for i := 0; i < len(labels); i += 2 {
		// What does not print as itself becomes an escape, so quotes and backslashes are left.
		fmt.Fprintf(&b, `,%s="%s"`, labels[i], quoted.Replace(plain.Line(labels[i+1])))
	}
	if m[name] == nil {
		m[name] = map[string]float64{}
	}
	m[name][strings.TrimPrefix(b.String(), ",")] = value
}

var quoted = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func (m Metrics) String() string {
	var b strings.Builder
	for _, f := range metrics {
		kind, parts := "gauge", []string{f.name}
		if strings.HasSuffix(f.name, "_total") {
			kind = "counter"
		} else if m[f.name+"_bucket"] != nil {
			kind, parts = "histogram", []string{f.name + "_bucket", f.name + "_sum", f.name + "_count"}
		}
		if len(m[parts[0]]) == 0 {
			continue
		}
		fmt.Fprintf(&b, "# HELP %s %s\n# TYPE %s %s\n", f.name, f.help, f.name, kind)
		for _, name := range parts {
			for _, labels := range slices.SortedFunc(maps.Keys(m[name]), compareLabels) {
				fmt.Fprintf(&b, "%s{%s} %s\n", name, labels, strconv.FormatFloat(m[name][labels], 'f', -1, 64))
			}
		}
	}
	return b.String()
}

// compareLabels compares labels as text. The limits of buckets are powers of ten, so this is the order of these, too.
func compareLabels(a, b string) int {
	text := func(labels string) string { return strings.Replace(labels, `le="+Inf"`, `le="Inf"`, 1) }
	return strings.Compare(text(a), text(b))
}

// setHistogram sets the parts of a histogram.
func (m Metrics) setHistogram(name string, d hints.Durations, labels ...string) {
	for i, limit := range []string{"0.01", "0.1", "1", "10", "100", "1000", "+Inf"} {
		m.set(name+"_bucket", float64(d.Counts[i]), append(labels, "le", limit)...)
	}
	m.set(name+"_sum", d.Seconds, labels...)
	m.set(name+"_count", float64(d.Counts[len(d.Counts)-1]), labels...)
}

// setNode sets what every node has.
func (m Metrics) setNode(storage string, isMaster bool, epoch int, condition string, size int64, last time.Time) {
	master := 0.0
	if isMaster {
		master = 1
	}
	m.set("zodbrepl_master", master, "storage", storage)
	if epoch > 0 { // else there is no state
		m.set("zodbrepl_epoch", float64(epoch), "storage", storage)
	}
	m.set("zodbrepl_data_size_bytes", float64(size), "storage", storage)
	if condition != "" {
		m.set("zodbrepl_condition_info", 1, "storage", storage, "condition", condition)
	}
	if !last.IsZero() {
		m.set("zodbrepl_last_transaction_timestamp_seconds", float64(last.UnixMilli())/1000, "storage", storage)
	}
}

// SetVerdict sets the result of a check of one database.
func (m Metrics) SetVerdict(storage string, v Verdict, now time.Time) {
	m.set("zodbrepl_check_level", float64(v.Level), "storage", storage)
	m.set("zodbrepl_check_timestamp_seconds", float64(now.Unix()), "storage", storage)
}

// SetStatus sets what a check has found out, with its verdict.
func (m Metrics) SetStatus(storage string, s Status, v Verdict) {
	isMaster := s.Role != string(node.Standby)
	if s.Data != "" { // else the host has only a repository
		m.setNode(storage, isMaster, s.Epoch, s.Condition.Name, s.Size, s.LastTime)
	}
	if id := s.disks.nodeID; id != "" {
		m.set("zodbrepl_node_info", 1, "storage", storage, "node_id", id)
	}
	for _, f := range slices.Backward(s.Findings) { // the deepest of a kind is set last
		m.set("zodbrepl_finding_timestamp_seconds", float64(max(f.Found.Unix(), 0)), "storage", storage,
			"kind", string(f.Kind), "subject", f.Subject)
	}
	m.setHolds(storage, s.Held)
	if s.Live != nil {
		m.set("zodbrepl_live_backup_running", map[bool]float64{true: 1}[*s.Live], "storage", storage)
	}
	runs := slices.Clip(s.Runs)
	if !s.Drilled.IsZero() {
		drill := hints.Run{Operation: hints.Drills, Began: s.Drilled}
		if s.Drill.Started.Equal(s.Drilled) { // else that one took another time
			drill.Seconds = s.Drill.Seconds
		}
		runs = append(runs, drill)
	}
	for _, r := range runs {
		labels := []string{"storage", storage, "operation", string(r.Operation)}
		m.set("zodbrepl_success_timestamp_seconds", float64(r.Began.Unix()), labels...)
		if r.Seconds > 0 {
			m.set("zodbrepl_success_duration_seconds", r.Seconds, labels...)
		}
	}
	for of, t := range s.tallies {
		labels := []string{"storage", storage, "operation", string(of)}
		if t.Took != (hints.Durations{}) {
			m.setHistogram("zodbrepl_run_seconds", t.Took, labels...)
		}
		for kind, n := range t.Failed {
			m.set("zodbrepl_failed_runs_total", float64(n), append(labels, "kind", kind)...)
		}
	}
	for _, lag := range v.Measures {
		if lag.Label == drillLabel || lag.Label == verifyLabel {
			continue
		}
		if isMaster {
			m.set("zodbrepl_copy_lag_seconds", lag.Seconds, "storage", storage, "copy", lag.Label)
		} else {
			m.set("zodbrepl_lag_seconds", lag.Seconds, "storage", storage)
		}
	}
	for _, c := range s.Copies {
		set := func(name string, value int64) {
			m.set(name, float64(value), "storage", storage, "copy", c.Where)
		}
		if c.LastTID != 0 {
			set("zodbrepl_copy_last_transaction_timestamp_seconds", c.LastTID.Time().Unix())
		}
		if c.isCounted() && isMaster {
			set("zodbrepl_copy_missing_transactions", c.Missing)
			set("zodbrepl_copy_missing_bytes", c.Bytes)
		}
		if c.Free != nil {
			set("zodbrepl_copy_free_bytes", *c.Free)
		}
		if c.Size != nil {
			set("zodbrepl_copy_size_bytes", *c.Size)
		}
		if c.Daily != nil {
			set("zodbrepl_copy_daily_bytes", *c.Daily)
		}
		for name, t := range map[string]time.Time{
			"zodbrepl_copy_disk_full_timestamp_seconds":       c.FullAt,
			"zodbrepl_copy_verified_timestamp_seconds":        c.Verified,
			"zodbrepl_copy_partly_verified_timestamp_seconds": c.PartlyVerified,
			"zodbrepl_copy_complete_timestamp_seconds":        c.Complete,
			"zodbrepl_copy_healed_timestamp_seconds":          c.Healed,
		} {
			if !t.IsZero() {
				set(name, t.Unix())
			}
		}
		for name, is := range map[string]*bool{
			"zodbrepl_copy_encrypted": c.IsEncrypted,
			"zodbrepl_copy_locked":    c.IsLocked,
		} {
			if is != nil {
				set(name, map[bool]int64{true: 1}[*is])
			}
		}
		if c.Full > 0 {
			set("zodbrepl_copy_full_bytes", c.Full)
		}
	}
}

// Metrics returns the metrics of the watch. Like Report, it never waits for the watch.
func (h *Health) Metrics() Metrics {
	m, r := Metrics{}, h.Report()
	m.setNode(h.Storage, r.Role != node.Standby, r.Epoch, r.Condition.Name, r.Position, r.LastTime)
	set := func(name string, value float64) { m.set(name, value, "storage", h.Storage) }
	healthy := 0.0
	if r.Healthy {
		healthy = 1
	}
	set("zodbrepl_healthy", healthy)
	if r.Lag != nil {
		set("zodbrepl_lag_seconds", *r.Lag)
	}
	if r.Age != nil {
		set("zodbrepl_applied_age_seconds", *r.Age)
	}
	set("zodbrepl_applied_increments_total", float64(h.increments.Load()))
	set("zodbrepl_applied_bytes_total", float64(h.written.Load()))
	if h.Clients != nil {
		c := h.Clients()
		set("zodbrepl_zeo_clients", float64(len(c.Connected)))
		set("zodbrepl_zeo_requests_total", float64(c.Requests))
		set("zodbrepl_zeo_request_seconds_total", c.Seconds)
		set("zodbrepl_zeo_invalidations_total", float64(c.Invalidations))
		set("zodbrepl_zeo_refused_writes_total", float64(c.Refused))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	m.setHistogram("zodbrepl_apply_seconds", h.steps, "storage", h.Storage)
	for condition, n := range h.conditions {
		m.set("zodbrepl_conditions_total", float64(n), "storage", h.Storage, "condition", condition)
	}
	return m
}
