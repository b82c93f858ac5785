package txn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/level"
)

// The model is each partition's list of records. An abort removes those of its transaction.
func TestAppendIfAgreesWithAModel(t *testing.T) {
	type written struct {
		key, value string
		offset     int64
		tx         *Tx
	}
	for seed := range level.Seeds(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := newNode(t, manual)
		producers := []*Producer{n.producer("p0"), n.producer("p1"), n.producer("p2")}
		open := make([]*Tx, len(producers))
		model := map[TopicPartition][]written{}
		abort := func(who int) {
			require.NoError(t, open[who].Abort(ctx))
			for tp, records := range model {
				model[tp] = slices.DeleteFunc(records, func(w written) bool { return w.tx == open[who] })
			}
			open[who] = nil
		}
		for step := range 200 {
			who, tp, key := random.IntN(len(producers)), outputs[random.IntN(len(outputs))], fmt.Sprint(random.IntN(3))
			if open[who] == nil {
				open[who] = n.begin(producers[who], "")
			}
			tx := open[who]
			switch random.IntN(10) {
			case 0:
				abort(who)
				continue
			case 1:
				require.NoError(t, tx.Commit(ctx))
				open[who] = nil
				continue
			}
			want := seglog.ConflictError{Key: []byte(key), Actual: seglog.NoOffset}
			for _, w := range model[tp] {
				if w.key == key {
					want.Actual = w.offset
				}
			}
			if random.IntN(4) == 0 {
				want.Key, want.Actual = nil, n.log(tp).Offsets().End
			}
			if want.Expected = want.Actual; random.IntN(6) == 0 {
				want.Expected++
			}
			condition := seglog.KeyAt(want.Key, want.Expected)
			if want.Key == nil {
				condition = seglog.EndsAt(want.Expected)
			}
			value := fmt.Sprint(step)
			at, err := tx.AppendIf(ctx, tp.Topic, tp.Partition, condition, seglog.Record{Key: []byte(key), Value: []byte(value)})
			if want.Expected == want.Actual {
				require.NoError(t, err, "seed %d, step %d", seed, step)
				model[tp] = append(model[tp], written{key, value, at.BaseOffset, tx})
				continue
			}
			requireError[*AbortError](t, err, seglog.ErrConflict)
			var conflict *seglog.ConflictError
			require.ErrorAs(t, err, &conflict)
			require.Equal(t, want, *conflict, "seed %d, step %d", seed, step)
			requireError[*AbortError](t, tx.Commit(ctx), seglog.ErrConflict)
			abort(who)
		}
		for who := range open {
			if open[who] != nil {
				abort(who)
			}
		}
		for _, tp := range outputs {
			var values []string
			for _, w := range model[tp] {
				values = append(values, w.value)
			}
			require.Equal(t, values, n.read(tp), "seed %d, %s", seed, tp)
		}
	}
}

// Each transaction reads a counter in two partitions and increments both.
func TestConcurrentConditionalTransactionsLoseNoUpdate(t *testing.T) {
	const workers, each = 4, 15
	n := newNode(t, manual)
	key := []byte("counter")
	increment := func(p *Producer) error {
		tx, err := p.Begin(ctx)
		if err != nil {
			return err
		}
		defer tx.Abort(ctx)
		for _, tp := range []TopicPartition{a0, b0} {
			last, found, err := n.log(tp).LatestByKey(ctx, key)
			if err != nil {
				return err
			}
			if !found {
				last.Offset = seglog.NoOffset
			}
			count, _ := strconv.Atoi(string(last.Value)) // 0 without a record
			next := seglog.Record{Key: key, Value: []byte(strconv.Itoa(count + 1))}
			if _, err := tx.AppendIf(ctx, tp.Topic, tp.Partition, seglog.KeyAt(key, last.Offset), next); err != nil {
				return err
			}
		}
		return tx.Commit(ctx)
	}
	var running sync.WaitGroup
	for w := range workers {
		p := n.producer(fmt.Sprint("worker-", w))
		running.Go(func() {
			for range each {
				err := increment(p)
				for ; errors.Is(err, seglog.ErrConflict); err = increment(p) {
					runtime.Gosched()
				}
				assert.NoError(t, err)
			}
		})
	}
	running.Wait()
	var want []string
	for i := range workers * each {
		want = append(want, strconv.Itoa(i+1))
	}
	require.Equal(t, want, n.read(a0))
	require.Equal(t, want, n.read(b0))
}
