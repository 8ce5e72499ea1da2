package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPackExplainsACommitOnlyWithoutARollbackOrPromotion(t *testing.T) {
	promoted := Zeros{{Kind: Promoted, Name: Name{Epoch: 2}, Promotion: &Promotion{Boundary: &Boundary{LastTID: 5}}}}
	for name, c := range map[string]struct {
		absence Absence
		want    Cause
	}{
		"no pack has happened since":    {Absence{TID: 6}, Unexplained},
		"a pack is inferred":            {Absence{TID: 6, Pack: InferredPack}, ProbablyPacked},
		"a pack is seen":                {Absence{TID: 6, Pack: SeenPack}, Packed},
		"a rollback came before it":     {Absence{TID: 6, Pack: SeenPack, IsRolledBack: true}, Undone},
		"a promotion came before it":    {Absence{TID: 6, Pack: SeenPack, Epoch: 1, Zeros: promoted}, LeftByPromotion},
		"the promoted host had it":      {Absence{TID: 5, Pack: SeenPack, Epoch: 1, Zeros: promoted}, Packed},
		"the promoted host has made it": {Absence{TID: 6, Pack: SeenPack, Epoch: 2, Zeros: promoted}, Packed},
	} {
		cause, by := c.absence.Explain()
		require.Equal(t, c.want, cause, name)
		require.Equal(t, c.want == LeftByPromotion, by != nil, name)
	}
}
