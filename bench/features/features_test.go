package main

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
)

// The other rows need logtool and kcat, and run in the job "features".
func TestEachRowOfTheLibraryGivesACompleteResult(t *testing.T) {
	effort.Slow(t)
	in := newInput(t.TempDir(), shape{1234, 100, record.LZ4})
	for _, r := range slices.Concat(libraryRows(), consumerRows(), tableRows()) {
		t.Run(r.name, func(t *testing.T) {
			require.NotPanics(t, func() {
				in.try(r.work, true)
				in.try(r.beside.work, true)
			})
		})
	}
}
