package adapters

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/bench/peers/work"
)

// A floor that checked less than seglog does would be too low.
func TestThePlainReaderReturnsOnlyCheckedRecords(t *testing.T) {
	for _, batch := range []int{1, 10, 100} {
		written, dir := filled(t, plainSpec, work.Options{Writers: 1}, batch)
		require.NoError(t, written.Close())
		l, err := plainSpec.OpenReader(dir)
		require.NoError(t, err)
		reader, source := l.(work.Getter).Reader(), work.NewSource(128)
		var r work.Record
		for offset := range int64(few) {
			require.NoError(t, reader.Get(offset, &r))
			require.NoError(t, source.CheckAll(&r, offset))
			require.NoError(t, l.(work.RecordFinder).RecordAt(work.TimeOf(offset), &r))
			require.NoError(t, source.CheckAll(&r, offset/10*10))
		}
		require.Error(t, reader.Get(few, &r))

		file, err := os.OpenFile(filepath.Join(dir, "00000000000000000000.log"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = file.WriteAt([]byte("damage"), 100)
		require.NoError(t, err)
		require.ErrorContains(t, reader.Get(int64(batch)-1, &r), "checksum")
		require.ErrorContains(t, l.(work.RecordFinder).RecordAt(work.TimeOf(10), &r), "checksum")
		require.NoError(t, file.Truncate(0))
		require.Error(t, reader.Get(few/2, &r))
		require.NoError(t, file.Close())
		require.NoError(t, l.Close())
	}
}
