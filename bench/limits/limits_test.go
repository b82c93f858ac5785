package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
)

func TestNothingGrowsFasterThanItsInput(t *testing.T) {
	effort.Slow(t)
	for _, r := range rows() {
		t.Run(r.name, func(t *testing.T) {
			var one, ten cost
			require.NotPanics(t, func() { one, ten = r.try(r.small, 1), r.try(10*r.small, 1) })
			require.NoError(t, r.judge(one, ten))
		})
	}
}
