//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The benchmark checks each entry that it reads, and the bounds after each row.
func TestEachStoreRunsEachRow(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(&out, t.TempDir(), 1, 5000))
	require.Equal(t, 2+len(rows), strings.Count(out.String(), "\n"))
}
