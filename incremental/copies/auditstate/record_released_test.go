package auditstate

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// The records of this file have the keys of 1.1.0 and 1.2.0 on which no scenario of scripts/release/sample depends.

var releasedAt = time.Date(2027, 1, 4, 13, 0, 0, 0, time.UTC)

func withReleased(t *testing.T, ext, content string) Of {
	o := Of{Repository: backend.Dir(t.TempDir()), Copy: "/srv/target"}
	require.NoError(t, os.Mkdir(o.Repository.Path(Dir), 0o755))
	require.NoError(t, os.WriteFile(o.Repository.Path(o.File(t.Context(), ext)), []byte(content), 0o644))
	return o
}

func TestAReleasedRecordOfAnAuditIsRead(t *testing.T) {
	o := withReleased(t, "present", `{"copy": "/srv/target", "round": {"has_unnamed": true},
		"put_off_since": "2027-01-04T13:00:00Z", "former_audit_at": "2027-01-04T14:00:00Z",
		"first_points": {"2027-01-04-13-00-05": "2027-01-04T13:00:00Z"}}`)

	got := o.Read(t.Context(), Present)
	require.True(t, got.Round.HasUnnamed)
	require.Equal(t, releasedAt, got.PutOff)
	require.Equal(t, releasedAt.Add(time.Hour), got.Forgotten)
	require.Equal(t, map[repository.Stamp]time.Time{"2027-01-04-13-00-05": releasedAt}, got.FirstPoints)
}

func TestReleasedHealingsAreRead(t *testing.T) {
	o := withReleased(t, "healed", `[
		{"healed_at": "2027-01-04T13:00:00Z", "was_empty": true, "is_new_disk": true},
		{"healed_at": "2027-01-04T13:00:00Z", "was_empty": true, "may_be_unmounted": true},
		{"healed_at": "2027-01-04T13:00:00Z", "lost_chain": "2027-01-03-13-00-00", "may_be_encrypted": true}]`)

	require.Equal(t, []Healing{
		{At: releasedAt, WasEmpty: true, IsNewDisk: true},
		{At: releasedAt, WasEmpty: true, MayBeUnmounted: true},
		{At: releasedAt, Lost: "2027-01-03-13-00-00", MayBeSealed: true},
	}, o.Healings(t.Context(), releasedAt))
}

// The name of this record has the hash of its encoding. If that changes, the record is removed as damaged.
func TestTheReleasedHealingsOfADiskThatIsAwayAreRead(t *testing.T) {
	const stored = `{"away_since":{"epoch":1,"number":2,` +
		`"sha256":"30683e2bcc18b2b5361048a75b281a9ab3ed5d67d9b2d697114cb32370ac72bb"},` +
		`"healings":[{"healed_at":"2027-01-04T13:00:00Z","file_count":2,"first_file":"a.fsz"}]}`
	o := withReleased(t, fmt.Sprintf("reach-%.16x", sha256.Sum256([]byte(stored))), stored)

	away := o.AwayDisks(t.Context())
	require.Len(t, away, 1)
	require.Equal(t, []Healing{{At: releasedAt, Files: 2, First: "a.fsz"}}, away[0].Healings)
}

func TestAReleasedGapThatNeedsAKeyIsRead(t *testing.T) {
	o := withReleased(t, "present", `{"copy": "/srv/target", "gap": {"since": "2027-01-04T13:00:00Z",
		"first_entry": {"epoch": 1, "number": 2}, "chain_count": 3, "problem": "it is encrypted", "needs_key": true,
		"retry_at": "2027-01-04T14:00:00Z"}}`)

	want := Gap{Since: releasedAt, From: history.Name{Epoch: 1, Number: 2}, Count: 3, Problem: "it is encrypted",
		NeedsKey: true, Retry: releasedAt.Add(time.Hour)}
	require.Equal(t, want, o.Read(t.Context(), Present).Gap)
}

// The name of this record has the hash of its encoding, too.
func TestTheReleasedRecordOfExpiredEntriesIsRead(t *testing.T) {
	const stored = `{"expired_from":{"epoch":1,"number":2},"expired_to":{"epoch":1,"number":4}}`
	o := withReleased(t, fmt.Sprintf("reach-%.16x", sha256.Sum256([]byte(stored))), stored)

	want := history.Range{First: history.Name{Epoch: 1, Number: 2}, Last: history.Name{Epoch: 1, Number: 4}}
	require.Equal(t, []history.Range{want}, o.Expired(t.Context()))
}
