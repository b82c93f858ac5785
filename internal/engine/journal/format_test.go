package journal

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/layout"
)

func TestAnEntryOfVersion1(t *testing.T) {
	require.Equal(t, "f5534a31"+"21eb104a"+"0000000000000007"+"00000100"+"00000002"+"6869", hex.EncodeToString(appendEntry(nil, 7, 256, []byte("hi"))))
}

func TestAnOpenWithoutAJournalRemovesATag(t *testing.T) {
	want := tag{segment: 41022, id: 1<<64 - 1}
	f, ok := layout.ParseFile(want.name())
	require.True(t, ok)
	require.Equal(t, layout.Temp, f.State)
	got, ok := parseTag(want.name())
	require.True(t, ok)
	require.Equal(t, want, got)
	require.False(t, IsTag("00000000000000041022-0000000003-7.checkpoint.part"))
}

func FuzzCollect(f *testing.F) {
	whole := appendEntry(nil, 7, 100, []byte("record"))
	f.Add(whole[:headerSize], whole[:len(whole)-1])
	f.Add([]byte(magic+magic), appendEntry(nil, 7, -1, nil))
	f.Fuzz(func(t *testing.T, before, after []byte) {
		found := map[uint64][]entry{7: nil}
		collect(append(appendEntry(before[:len(before):len(before)], 7, 5, []byte("kept")), after...), found)
		require.Len(t, found, 1)
		require.Contains(t, found[7], entry{5, []byte("kept")})
		for _, e := range found[7] {
			require.GreaterOrEqual(t, e.position, int64(0))
		}
	})
}
