package hints

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/nodename"
)

// rewriters has, by the pattern of its name, a function that reads a file with its record type, and writes it again.
var rewriters = map[string]func(context.Context, backend.Dir, string) error{
	"own": rewrite[Own], "source": rewrite[Shipped], "target-*": rewrite[Target], "locks-*": rewrite[Locking],
	"bridge": rewrite[Bridge], "taken-*": rewrite[TakenName], "live": rewrite[Live], "prune": rewrite[Prune],
	"verified": rewrite[Verification], "*.tally": rewrite[storedTally], "shipped-from": rewrite[storedNote],
}

func rewrite[T any, P interface {
	*T
	record
}](ctx context.Context, repo backend.Dir, file string) error {
	return write(ctx, repo, file, P(new(read[T, P](ctx, repo, file))))
}

// requireRoundTrip reports whether the file is a hint of this package. If so, it must keep each key and value.
func requireRoundTrip(t *testing.T, repo backend.Dir, file string, content []byte) (isHint bool) {
	t.Helper()
	for pattern, rewrite := range rewriters {
		if matches, _ := path.Match(pattern, file); !matches {
			continue
		}
		var header Header
		require.NoError(t, json.Unmarshal(content, &header), file)
		ctx := nodename.With(t.Context(), header.Host)
		require.NoError(t, backend.WriteFile(ctx, repo, pathOf(file), content))

		require.NoError(t, rewrite(ctx, repo, file))
		written, err := os.ReadFile(repo.Path(pathOf(file)))
		require.NoError(t, err)
		require.JSONEq(t, string(content), string(written), file)
		return true
	}
	return false
}

func TestEachKindOfFileKeepsAllItsKeys(t *testing.T) {
	const (
		at    = `"2026-03-01T12:00:00Z"`
		entry = `{"epoch":1,"number":2}`
		tid   = `"03f8654c2aaaaaaa"`
	)
	for file, keys := range map[string]string{
		"own": `"exclusive":"a","uncompared_epoch":2,"rollback_file":"a.fsz",
			"compared":{"data":"/a","device":1,"inode":2},
			"lacking_blobs":[{"OID":"0000000000000001","TID":` + tid + `}]`,
		"target-1": `"exclusive":"a","migrated":true,"older_standby":true,"seen_at":` + at + `,"undamaged_at":` + at +
			`,"standbys":["a"],"sound":true,"unswept":true,"earlier_blobs":"a","names":"a","names_epoch":2`,
		"locks-1": `"locks":{"target":"s3://a","days":3,"failure":"a","full":` + entry + `,"reached":"a"},
			"hidden_files":{"full":` + entry + `,"seen_at":` + at + `}`,
		"bridge":  `"seen_at":` + at,
		"taken-1": `"seen_at":` + at,
		"prune":   `"pruned_at":{"a":` + at + `}`,
		"live": `"behind":` + entry + `,"delivered_tids":{"a":` + tid + `},"journaled":[{"first_tid":` + tid +
			`,"last_tid":` + tid + `,"committed_at":` + at + `,"stored_at":` + at + `}]`,
		"verified":   `"verified":{"verified_since":` + at + `},"damage":{"problem":"a","remedy":"b","quick":true}`,
		"ship.tally": `"tally":{"failed_counts":{"refused":2}}`,
	} {
		content := `{"host":"db1","told":{"tail":"7"},` + keys + `}`
		require.True(t, requireRoundTrip(t, backend.Dir(t.TempDir()), file, []byte(content)))
	}
}

func TestTheHintsOfEachReleaseAreReadAndWrittenAlike(t *testing.T) {
	samples, err := filepath.Glob("../../fixtures/released/*/sample/*.tar.gz")
	require.NoError(t, err)
	repo := backend.Dir(t.TempDir())
	count := 0
	for _, sample := range samples {
		t.Run(strings.TrimPrefix(sample, "../../fixtures/released/"), func(t *testing.T) {
			forEachFileInHints(t, sample, func(file string, content []byte) {
				if requireRoundTrip(t, repo, file, content) {
					count++
				}
			})
		})
	}
	require.Greater(t, count, 100)
}

func forEachFileInHints(t *testing.T, sample string, do func(file string, content []byte)) {
	f, err := os.Open(sample)
	require.NoError(t, err)
	defer f.Close()
	unpacked, err := gzip.NewReader(f)
	require.NoError(t, err)

	archive := tar.NewReader(unpacked)
	for {
		member, err := archive.Next()
		if err == io.EOF {
			return
		}
		require.NoError(t, err)
		if member.Typeflag == tar.TypeReg && path.Base(path.Dir(member.Name)) == "hints" {
			content, err := io.ReadAll(archive)
			require.NoError(t, err)
			do(path.Base(member.Name), content)
		}
	}
}
