package s3

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

func TestALongHistoryIsListedInABucket(t *testing.T) {
	testkit.Long(t, "it lists 401,000 names")
	s3test.Start(t) // for the keys
	const page, names = 1000, backend.MaxNames + 1000
	endpoint := mock(t, func(w http.ResponseWriter, r *http.Request) {
		from, _ := strconv.Atoi(r.URL.Query().Get("continuation-token"))
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated>", from+page < names)
		for i := range page {
			fmt.Fprintf(w, "<Contents><Key>log/00001-%010d</Key></Contents>", from+i)
		}
		fmt.Fprintf(w, "<NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", from+page)
	})
	entries, err := openURL(t, "s3://bucket?endpoint="+endpoint, Options{}).List(t.Context(), logDir)
	require.NoError(t, err)
	require.Equal(t, names, len(entries))
}
