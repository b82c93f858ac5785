package erase_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestARunningReaderReturnsNoErasedRecord(t *testing.T) {
	// Each reader calls visit for the offsets that it reads.
	readers := map[string]func(t *testing.T, l *seglog.Log, visit func(int64)){
		"Records": func(t *testing.T, l *seglog.Log, visit func(int64)) {
			for r, err := range l.Records(t.Context(), 0, nil) {
				require.NoError(t, err)
				visit(r.Offset)
			}
		},
		"committed Records": func(t *testing.T, l *seglog.Log, visit func(int64)) {
			for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
				require.NoError(t, err)
				visit(r.Offset)
			}
		},
		"RecordsBackward": func(t *testing.T, l *seglog.Log, visit func(int64)) {
			for r, err := range l.RecordsBackward(t.Context(), 0, nil) {
				require.NoError(t, err)
				visit(r.Offset)
			}
		},
		"Cursor": func(t *testing.T, l *seglog.Log, visit func(int64)) {
			c := l.Cursor(nil)
			defer c.Close()
			for c.Next(t.Context()) {
				visit(c.Record().Offset)
			}
			require.NoError(t, c.Err())
		},
	}
	victims := []int64{3, 4, 9, 10, 25, 35, 36}
	want := slices.DeleteFunc(testkit.Span(0, 39), func(offset int64) bool { return slices.Contains(victims, offset) })
	for name, read := range readers {
		for _, size := range []int{1, 10} {
			for _, readOnly := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/batches of %d/read-only %v", name, size, readOnly), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1})
						fill(t, w, 40/size, size, victims...)
						l := w
						if readOnly {
							l = testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true})
						}
						var got []int64
						read(t, l, func(offset int64) {
							if got = append(got, offset); len(got) == 3 {
								require.EqualValues(t, len(victims), erase(t, w, byKey(victim)).Records)
							}
						})
						slices.Sort(got)
						require.Equal(t, want, got)
					})
				})
			}
		}
	}
}

func TestRunningBatchesReturnNoErasedRecord(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1})
			fill(t, w, 10, 2, 5, 6, 7)
			l := w
			if readOnly {
				l = testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true})
			}
			records := 0
			for b, err := range l.Batches(t.Context(), 0, nil) {
				require.NoError(t, err)
				require.NotContains(t, string(b.Bytes()), secret)
				if records += int(b.Count()); records == 4 && b.BaseOffset() == 2 {
					erase(t, w, byKey(victim))
				}
			}
			require.Equal(t, 17, records)
		})
	}
}
