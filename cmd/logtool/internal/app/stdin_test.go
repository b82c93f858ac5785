package app

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestBlocksHaveEachLineUpToOneThatIsTooLong(t *testing.T) {
	ctx := t.Context()
	length := rapid.OneOf(rapid.IntRange(0, 6), rapid.IntRange(LineBuffer-2, LineBuffer+2), rapid.Just(3*LineBuffer))
	rapid.Check(t, func(t *rapid.T) {
		limit := length.Draw(t, "limit")
		var input string
		var want, got []string
		var wantErr, gotErr error
		for i, n := range rapid.SliceOfN(length, 0, 12).Draw(t, "lengths") {
			line := strings.Repeat(string(rune('a'+i)), n)
			input += line + "\n"
			if n > limit {
				wantErr = ErrLongLine
			} else if wantErr == nil {
				want = append(want, line)
			}
		}
		cut := rapid.IntRange(0, len(input)).Draw(t, "cut")
		for block := range ReadBlocks(ctx, io.MultiReader(strings.NewReader(input[:cut]), strings.NewReader(input[cut:])), int64(limit)) {
			if gotErr = block.Err; gotErr == nil {
				got = append(got, strings.Split(string(block.Text), "\n")...)
			}
			if block.Taken != nil {
				close(block.Taken)
			}
		}
		require.ErrorIs(t, gotErr, wantErr)
		require.Equal(t, want, got)
	})
}
