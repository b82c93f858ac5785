package dir_test

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// errorOf calls a method with plain arguments, and returns its error or the first one of its iterator.
func errorOf(t *testing.T, method reflect.Value) (err error) {
	keyed := seglog.Record{Key: []byte("k"), Timestamp: time.Now().UnixMilli()}
	var args []reflect.Value
	for i := range method.Type().NumIn() {
		arg := reflect.Zero(method.Type().In(i))
		for _, v := range []any{t.Context(), []seglog.Record{keyed}, testkit.BatchAt(t, record.BuilderOptions{}, keyed), "name", 1, int64(1)} {
			if want := method.Type().In(i); reflect.TypeOf(v) == want || want == reflect.TypeFor[context.Context]() && reflect.TypeOf(v).Implements(want) {
				arg = reflect.ValueOf(v)
			}
		}
		args = append(args, arg)
	}
	for _, result := range method.Call(args) {
		if result.Kind() == reflect.Func {
			for _, second := range result.Seq2() {
				result = second
				break
			}
		}
		if e, ok := result.Interface().(error); ok {
			err = e
		}
	}
	return err
}

func TestEveryMethodOfAReindexedLogReturnsErrOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.OpenDir(t, "logs", seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(),
			Log: seglog.Options{CleanupPolicy: seglog.CleanupCompact, Replicated: true, SegmentIndexBytes: 256}})
		closed, offline := testkit.Create(t, d, "closed", 0), testkit.Create(t, d, "offline", 0)
		for range 3 {
			testkit.Put(t, closed, "k", "v")
			testkit.Put(t, offline, "k", "v")
		}
		require.NoError(t, closed.Close())
		_, err := d.Reindex(t.Context(), "offline", 0, seglog.ReindexOptions{})
		require.NoError(t, err)

		failing := 0
		for i, methods := 0, reflect.TypeOf(offline); i < methods.NumMethod(); i++ {
			name := methods.Method(i).Name
			err := errorOf(t, reflect.ValueOf(closed).Method(i))
			require.NotErrorIs(t, err, seglog.ErrOffline, name)
			if !errors.Is(err, seglog.ErrClosed) {
				continue
			}
			failing++
			if err := errorOf(t, reflect.ValueOf(offline).Method(i)); !errors.Is(err, seglog.ErrOffline) {
				t.Errorf("%s: %v", name, err)
			}
		}
		require.Greater(t, failing, 30)
		for _, err := range offline.Records(t.Context(), 3, &seglog.IterOptions{Follow: true}) {
			require.ErrorIs(t, err, seglog.ErrOffline)
		}
	})
}
