package strictjson

import (
	"testing"

	"github.com/stretchr/testify/require"
)

type document struct {
	Epoch int            `json:"epoch"`
	Inner *document      `json:"inner,omitempty"`
	Many  []document     `json:"many,omitempty"`
	Names map[string]int `json:"names,omitempty"`
}

func TestADocumentIsDecoded(t *testing.T) {
	var d document
	doc := " {\"epoch\": 2, \"inner\": {\"epoch\": 3}, \"many\": [{\"epoch\": 4}, {\"epoch\": 5}]}\n"
	require.NoError(t, Decode([]byte(doc), &d))
	require.Equal(t, document{Epoch: 2, Inner: &document{Epoch: 3}, Many: []document{{Epoch: 4}, {Epoch: 5}}}, d)
}

func TestWhatIsNotExactlyTheDocumentIsRefused(t *testing.T) {
	for name, c := range map[string]struct{ doc, want string }{
		"nothing":                    {"", "unexpected EOF"},
		"white space":                {" \n", "unexpected EOF"},
		"a cut document":             {`{"epoch": 2`, "unexpected EOF"},
		"null":                       {"null", "not a JSON object"},
		"a list":                     {"[]", "cannot unmarshal array"},
		"an unknown field":           {`{"epoch": 2, "age": 1}`, `unknown field "age"`},
		"an unknown field inside":    {`{"epoch": 2, "inner": {"age": 1}}`, `unknown field "age"`},
		"a second document":          {`{"epoch": 2} {"epoch": 3}`, "12 bytes follow"},
		"garbage behind it":          {`{"epoch": 2}]`, "1 bytes follow"},
		"a zero byte behind it":      {"{\"epoch\": 2}\x00", "1 bytes follow"},
		"a key twice":                {`{"epoch": 2, "epoch": 3}`, `"epoch" occurs twice`},
		"a key twice, in other case": {`{"epoch": 2, "EPOCH": 3}`, `"EPOCH" occurs twice`},
		"a key twice inside":         {`{"epoch": 2, "inner": {"epoch": 3, "epoch": 3}}`, `"epoch" occurs twice`},
		"a key twice in a list":      {`{"many": [{"epoch": 3}, {"epoch": 4, "epoch": 4}]}`, `"epoch" occurs twice`},
		"a name of a map twice":      {`{"names": {"a": 1, "a": 2}}`, `"a" occurs twice`},
		"another type":               {`{"epoch": "2"}`, "cannot unmarshal string"},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorContains(t, Decode([]byte(c.doc), &document{}), c.want)
		})
	}
}
