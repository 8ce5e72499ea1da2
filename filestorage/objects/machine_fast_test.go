package objects

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestTheFastLoopChangesNoResult(t *testing.T) {
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	ops := []string{"N", "\x88", "K\x01", "M\x01\x02", "J\x01\x02\x03\x04", "G12345678", text("a"), text("ä"),
		text("\xff"), text("a long text with \x80 in its middle"), id(7), strong(7), "Q", "(", "t", "0",
		"}", "s", "\x85", "\x86", "\x94", "q\x00", "q\x01", "q\x02", "r" + le32(1), "r" + le32(-1), "h\x00", "h\x01",
		"j" + le32(2), "X" + le32(-1), "C\xff", "\x80\x03", "\x80\x06", "ca.b\nC\n", "c\nC\n", "ca\n\n", "ca\n",
		"c\xff\nC\n", "cä\nC\n", "c" + strings.Repeat("m", 260) + "\nC\n"}
	fast, plain := new(Parser), new(Parser)
	plain.isPlain = true

	whole := 0
	for range testkit.Size(20_000, 500_000) {
		var all strings.Builder
		for range random.IntN(9) {
			all.WriteString(ops[random.IntN(len(ops))])
		}
		data := state5(tuple(all.String())) + "bytes after the end"
		data = data[:len(data)-random.IntN(30)]

		want, wantErr := parse(plain, data)
		got, err := parse(fast, data)
		require.Equal(t, fmt.Sprint(want, wantErr, plain.saved), fmt.Sprint(got, err, fast.saved), "%q", data)
		if err == nil {
			require.Equal(t, slices.Collect(plain.Classes), slices.Collect(fast.Classes), "%q", data)
			whole++
		}
	}
	require.Greater(t, whole, 1000)
}
