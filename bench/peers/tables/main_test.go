//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The benchmark checks each value that it reads, and that each item comes once and not early.
func TestEachStoreRunsItsRows(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(&out, t.TempDir(), 1, 1000, ""))
	require.Equal(t, 2+6+2*4, strings.Count(out.String(), "\n"))
}
