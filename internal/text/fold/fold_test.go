package fold

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATextIsFoundAsPeopleTypeIt(t *testing.T) {
	for stored, typed := range map[string]string{
		"Annual REPORT":      "annual report",
		"R\u00e9sum\u00e9":   "RE\u0301SUME",
		"Re\u0301sume\u0301": "r\u00e9sum\u00e9",
		"Straße":             "STRASSE",
		"STRAẞE, Masse":      "strasse, maße",
		"Ærø, Łódź, Đà Nẵng, Œuvre, Þór": "aero, lodz, da nang, oeuvre, thor",
		"İSTANBUL ışık":                  "istanbul ISIK",
		"ΟΔΌΣ Ёлка":                      "οδοσ елка",
		"a \t\n b\u00a0c\u202fd\u3000e":  " a b c  d e ",
		"Ver\u00adtrag ﬁnal":             "vertrag final",
		"L’été 2025–2026":                "l'ete 2025-2026",
		"שָׁלוֹם كِتَاب":                 "שלום كتاب",
		"\u304b\u3099 年度报告 \u1112\u1161": "\u304c 年度报告 \ud558",
	} {
		require.Equal(t, Text(stored), Text(typed), stored)
	}
}

func TestOtherLettersAndSignsStayApart(t *testing.T) {
	for stored, typed := range map[string]string{
		"がっこう": "かっこう", "が": "か", "한국": "하", "कुल": "कल", "ป่า": "ปา",
		"a_b": "a-b", "a-b": "a b", "axb": "a*b", "100": "1%", "a b": "ab",
	} {
		require.False(t, strings.Contains(Text(stored), Text(typed)), stored)
	}
}
