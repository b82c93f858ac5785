package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheCounterGoesOnInASecondRun(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []string{`(?s)counter is 100\nstopping .\n.*counter is 200\n$`, `(?s)counter is 300\n.*counter is 400\n$`} {
		var out strings.Builder
		require.NoError(t, run(&out, dir))
		require.Regexp(t, want, out.String())
	}
}
