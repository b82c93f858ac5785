package resume

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/segment"
)

func TestOnlyAWholePointIsRead(t *testing.T) {
	m, err := producerstate.New(t.TempDir(), producerstate.Options{})
	require.NoError(t, err)
	for i := range int64(7) {
		m.Apply(producerstate.Batch{ProducerID: 3, BaseSequence: int32(i), BaseOffset: i, LastOffset: i, Transactional: true})
	}
	image := m.AppendImage(nil, nil)
	checkpoints := []segment.Mark{{Position: 900, NextOffset: 7}}
	data := encode("boot", checkpoints, Source{Producers: m, Snapshots: []*producerstate.Snapshot{m.Capture(7)}})
	require.Equal(t, 113, binary.Size(checkpoints), "another layout needs another version")

	p := decode(append(slices.Clone(data), "the end of an older, longer point"...))
	require.Equal(t, checkpoints, p.Checkpoints)
	require.NoError(t, m.TruncateFullyAndStartAt(0))
	require.NoError(t, m.Restore(p.Producers, 7))
	require.Equal(t, image, m.AppendImage(nil, nil))
	require.True(t, m.HasSnapshot(7))

	for i := range data {
		require.Nil(t, decode(data[:i]))
		for bit := range 8 {
			bad := slices.Clone(data)
			bad[i] ^= 1 << bit
			require.Nil(t, decode(bad))
			be.PutUint32(bad, crc32c.Sum(bad[4:]))
			require.NotPanics(t, func() { decode(bad) })
		}
	}
}
