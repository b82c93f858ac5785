package erase_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestNoReaderReturnsAnErasedRecordOfADeletedPartition(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows deletes no partition while a reader has one of its files open")
	}
	t.Parallel()
	for reader, read := range lateReaders {
		for _, erased := range []string{"the same name", "another topic"} {
			t.Run(fmt.Sprint(reader, "/", erased), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					root := t.TempDir()
					d := testkit.OpenDir(t, root, seglog.DirOptions{Log: testkit.Quick})
					fill(t, testkit.Create(t, d, "t", 0), 60, 1, 4)
					l := testkit.OpenLog(t, filepath.Join(root, "t-0"), seglog.Options{ReadOnly: true})
					deleted := false
					values, _ := read(t, l, func() {
						if !deleted {
							require.NoError(t, d.DeletePartition("t", 0))
							topic := map[string]string{"the same name": "t", "another topic": "u"}[erased]
							erase(t, testkit.Create(t, d, topic, 0), byKey(victim))
						}
						deleted = true
					})
					require.True(t, deleted)
					require.NotContains(t, values, secret)
				})
			})
		}
	}
}
