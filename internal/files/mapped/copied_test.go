package mapped

import (
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var unmapped = Options{FS: &hookFS{FS: vfs.OS, mapFile: func(vfs.File, int, bool) (vfs.Mapping, error) {
	return nil, errors.ErrUnsupported
}}}

func TestACopyWritesTheSameFileAsAMapping(t *testing.T) {
	history := func(o Options) (files [][]byte) {
		table, path := filled(t, 2000, o)
		note := func(err error) {
			require.NoError(t, err)
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			files = append(files, data)
		}
		note(nil)
		note(table.TruncateTo(700))
		note(table.Drop())
		table, err := Open(path, layout, o)
		note(err)
		fill(t, table, 1500)
		requireFilled(t, table, 1500)
		note(errors.Join(table.Trim(), table.Sync()))
		note(table.Reset())
		note(table.Close())
		return files
	}
	require.Equal(t, history(Options{}), history(unmapped))
}

func TestACopyIsReadWhileItGrows(t *testing.T) {
	table, _ := filled(t, 1, unmapped)
	var reader sync.WaitGroup
	reader.Go(func() {
		for table.Len() < 3000 && !t.Failed() {
			assert.NoError(t, table.Read(func(v View) { assert.EqualValues(t, v.Len, v.Int(v.Len-1, key)) }))
		}
	})
	defer reader.Wait()
	fill(t, table, 3000)
}

func TestACopyLeavesItsFileToTheWriter(t *testing.T) {
	writer, path := filled(t, 1000, unmapped)
	reader, err := OpenReadOnly(path, layout, unmapped)
	require.NoError(t, err)
	require.NoError(t, errors.Join(writer.TruncateTo(3), writer.Close()))
	require.EqualValues(t, 36, fileLength(path))
	require.NoError(t, os.Remove(path))
	requireFilled(t, reader, 1000)
	require.NoError(t, reader.Close())
}

func TestACopyThatCannotBeWrittenIsFaulted(t *testing.T) {
	table, _ := filled(t, 3, unmapped)
	require.NoError(t, table.file.Close())
	err := table.Append(4, 0, 0)
	require.ErrorIs(t, err, ErrFault)
	require.ErrorIs(t, err, os.ErrClosed)
	require.True(t, table.Faulted())
	require.Equal(t, 3, table.Len())
}
