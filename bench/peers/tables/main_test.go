//go:build linux

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	if arguments, isTrial := os.LookupEnv(trialVariable); isTrial {
		runTrial(arguments)
	}
	m.Run()
}

// The benchmark checks each value that it reads, and that each item comes once and not early.
func TestEachStoreRunsItsRows(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(&out, t.TempDir(), 1, 1000, 1000, ""))
	require.Equal(t, 2+6+2*4, strings.Count(out.String(), "\n"))
}
