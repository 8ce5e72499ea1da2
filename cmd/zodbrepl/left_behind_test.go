package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

// The old master has shipped an increment and a journal, each with a blob, to a target that promote did not read.
func TestCommitsThatAPromotionHasLeftBehindAreReadByTheirTids(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted directory", "sftp", "bucket", "encrypted bucket"} {
		t.Run(kind, func(t *testing.T) {
			s := newContentSite(t, kind)
			s.run(0, "watch B --from READ --once --node-name b")
			s.run(0, "promote B --from out --no-drain --outage-limit 1s --node-name b")

			inIncrement := s.addFile(10, "increment.pdf")
			s.run(0, "backup A -r repo --target WRITE")
			live := s.start("backup --live --increment-every 1h A -r repo --target WRITE")
			untilJournalExists(t)
			inJournal := s.addFile(20, "journal.pdf")
			s.untilShipped()
			live.stop(t, syscall.SIGKILL)

			s.untilNextStamp()
			const onB = " B -r b/repo --target READ --node-name b"
			live = s.start("backup --live" + onB)
			until(t, "the old master's journal is set aside", func() bool {
				return strings.Contains(live.stderr.String(), "transactions that are not in Data.fs")
			})
			s.stop(live)
			require.Contains(t, live.stderr.String(), "--at "+inJournal.tid.String())
			advice := regexp.MustCompile(`zodbrepl (recover .*)`).FindStringSubmatch(s.run(2, "check"+onB))
			require.NotNil(t, advice)
			require.Contains(t, advice[1], "--at "+inJournal.tid.String())

			require.Contains(t, s.run(0, "recover -r READ -o old.fs --blobs old --at "+inJournal.tid.String()),
				"not part of the history")
			restoretest.RequireSame(t, s.read(s.data), s.read("old.fs"))
			for _, f := range []addedFile{inIncrement, inJournal} {
				s.run(0, "dump -r READ /docs/"+f.name+" -o "+f.name+" --at "+f.tid.String())
				require.Equal(t, f.content, s.read(f.name))
			}

			s.run(0, "recover -r READ -o new.fs --blobs new")
			restoretest.RequireSame(t, s.read("b/Data.fs"), s.read("new.fs"))
			require.Contains(t, s.run(0, "prune -v --dry-run -r READ --keep-last 1"), "stale ")

			require.NoError(t, os.WriteFile("b.yaml", []byte(s.expand("data: b/Data.fs\nblobs: b/blobs\n"+
				"repository: b/repo\ntargets: ['READ']\nnode-name: b\n")), 0o600))
			require.Contains(t, s.run(3, "recover --config b.yaml --in-place --at "+inJournal.tid.String()),
				"add --discard")
		})
	}
}

func untilJournalExists(t *testing.T) {
	until(t, "the live backup runs", func() bool {
		journals, _ := filepath.Glob("repo/journal/*")
		return len(journals) > 0
	})
}

// untilNextStamp waits until the clock has passed the name of the old master's last increment. A bucket cannot rename
// that, so the new master's first increment must have another name.
func (s *contentSite) untilNextStamp() {
	increments, err := filepath.Glob("repo/*.deltafsz")
	require.NoError(s.t, err)
	last := repository.StampOf(filepath.Base(slices.Max(increments))).Time()
	until(s.t, "a new second has begun", func() bool { return time.Since(last) >= time.Second })
}

type addedFile struct {
	name    string
	tid     filestorage.TID
	content []byte
}

// addFile commits a blob, and then an item that has it.
func (s *contentSite) addFile(oid filestorage.OID, name string) addedFile {
	content := blob.ID{OID: oid + 1, TID: restoretest.CommitBlobs(s.t, s.g, s.blobs, oid+1)}
	tid := s.store(graphtest.SmallTree(docsOID, name, oid), graphtest.Item(oid, "_blob", content.OID))
	return addedFile{name: name, tid: tid, content: restoretest.BlobContent(content)}
}

// untilShipped waits until the target has all transactions of the master.
func (s *contentSite) untilShipped() {
	until(s.t, "the target has the last commit", func() bool {
		code, _ := zodbreplHere(strings.Fields(s.expand("recover -r READ --no-blobs -o shipped.fs"))...)
		return code == 0 && same(s.t, s.data, "shipped.fs")
	})
}
