package strictjson

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoListIsNull(t *testing.T) {
	type node struct {
		Names []string
		Below []node
		Next  *node `json:",omitempty"`
	}
	b, err := json.Marshal(WithLists(node{Below: []node{{}}, Next: &node{}}))
	require.NoError(t, err)
	require.JSONEq(t, `{"Names":[],"Below":[{"Names":[],"Below":[]}],"Next":{"Names":[],"Below":[]}}`, string(b))
}
