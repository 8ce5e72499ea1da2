package repository_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func TestAnEndThatAServerHasCutOffIsAnAlternativeOfItsOwn(t *testing.T) {
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(data+".tr0", nil, 0o600))
	require.Contains(t, fault.Next(repository.WentBack(data, "/backups", "", 1)), "in the manual\nif that")
}
