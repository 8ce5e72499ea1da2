package objects

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStrThatIsNotASCIINeedsAFileOfPython2(t *testing.T) {
	const date, day = "cdatetime\ndate\n", "\x07\xe4\x01\x02"
	for value, unreadable := range map[string]int64{
		str2("plain"):                             0,
		str2("grün"):                              1,
		text("grün"):                              0,
		"T" + le32(1) + "\x80":                    1,
		`S'\xfc'` + "\n":                          1,
		`S'\\xfc\x7f'` + "\n":                     0,
		date + tuple(str2(day)) + "R":             1,
		date + tuple("C\x04"+day) + "R":           0,
		date + tuple(latin1("\aä\x01\x02")) + "R": 0,
		tuple(str2(raw(1)), item) + "Q":           0,
		tuple(str2(raw(200)), item) + "Q":         1,
		strong(200):                               0,
	} {
		d := newDatabase(put(200, state(str2("\xff")))). // a conversion leaves the old revisions
									commit(put(1, holding(value, strong(7))), put(200, state("N")))
		report := d.check(t, Options{})
		require.Equal(t, unreadable, report.Unreadable, "%q", value)
		require.EqualValues(t, 1, report.Missing, "its references are followed")
		copy(d.b, "FS21")
		require.Zero(t, d.check(t, Options{}).Unreadable, "%q", value)
	}
}
