package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAppendChangesOneListAndNoOtherByte(t *testing.T) {
	const head = "storages:\n  a:\n    data: /a\n    targets: [/x]\n  b:\n    data: /b\n"
	const value = "s3://b/$1?k=a,b #c"
	names := []string{"data", "targets", "from"}
	for before, after := range map[string]string{
		"targets: [/x] # the [copies]": "targets: [/x, NEW] # the [copies]",
		"targets: [/x,\n  /y,]":        "targets: [/x,\n  /y, NEW]",
		"targets: []":                  "targets: [NEW]",
		"targets: /x?a=$B # one":       `targets: ["/x?a=$B", NEW] # one`,
		"targets:\n- /x\n# or\n- /y":   "targets:\n- /x\n# or\n- /y\n- NEW",
		"targets: /x, /y":              "",
		"targets: &t [/x]\nfrom: *t":   "",
	} {
		for _, end := range []string{"\n", "\r\n"} {
			file := func(text string) string {
				return strings.ReplaceAll(head+"    "+strings.ReplaceAll(text, "\n", "\n    "), "\n", end)
			}
			got, err := Append([]byte(file(before)), names, "b", "targets", value, "data")
			if after == "" {
				require.ErrorIs(t, err, errLayout, before)
				continue
			}
			require.NoError(t, err, before)
			require.Equal(t, strings.Replace(file(after), "NEW", `"`+value+`"`, 1), string(got))
		}
	}
}
