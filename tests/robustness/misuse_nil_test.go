package robustness_test

import (
	"context"
	"reflect"
	"runtime"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/timeindex"
	"github.com/seglog/seglog/txn"
)

// callWithNil calls f with a context, new directories, the given values, and zero for every other argument.
func callWithNil(t *testing.T, f reflect.Value, given ...any) (panicked any, err error) {
	defer func() { panicked = recover() }()
	var args []reflect.Value
	for i := range f.Type().NumIn() {
		in := f.Type().In(i)
		if f.Type().IsVariadic() && i == f.Type().NumIn()-1 {
			in = in.Elem()
		}
		arg := reflect.Zero(in)
		for _, v := range append(given, t.TempDir()) {
			if reflect.TypeOf(v) == in {
				arg = reflect.ValueOf(v)
			}
		}
		if in == reflect.TypeFor[context.Context]() {
			arg = reflect.ValueOf(t.Context())
		}
		args = append(args, arg)
	}
	results := f.Call(args)
	err, _ = results[len(results)-1].Interface().(error)
	return nil, err
}

func TestAMissingArgumentIsAnError(t *testing.T) {
	try := func(f any, given ...any) {
		if panicked, err := callWithNil(t, reflect.ValueOf(f), given...); err == nil {
			name := runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name()
			t.Errorf("%s with %d given arguments: no error; panic: %v", name, len(given), panicked)
		}
	}
	for _, f := range []any{
		seglog.BackupTo, seglog.RestoreFrom, seglog.TakeOver, seglog.VerifyBackup, seglog.OpenStandby, newDir(t).BackupTo,
		consumer.New, consumer.OpenDedup, consumer.ExactlyOnce, forward.Start, index.Rebuild, timeindex.Rebuild,
		offsetslog.Open, offsetslog.OpenReadOnly, server.New, share.Open, share.OpenToChange,
		txn.AbortStored, txn.Open, txn.OpenProducerIDs, txn.Read, txn.FindOpen, txn.FindOpenAmong,
	} {
		try(f)
	}
	try(share.Open, newDir(t))
	try(share.OpenToChange, newDir(t))
	try(txn.Open, newStore(t, newDir(t)))
	work := consumer.Work(func(context.Context, []consumer.Record, *consumer.Output) error { return nil })
	try(consumer.ExactlyOnce, consumer.Processor{Group: "g", ID: "i"}, work)
	try(offsetslog.OpenReadOnly, int32(1))
}
