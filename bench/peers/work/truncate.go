package work

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

func (all *works) truncations() {
	for _, records := range []int64{40_000, 400_000, 4_000_000} {
		size := records * bytesPerRecord / 1e6
		log, p := fmt.Sprintf("%dmb", size), Params{Batch: 100, Value: smallValue, Records: records}
		all.application(log, p, fill, "fill-"+log, fmt.Sprintf("make the log, segment of %d MB", size))
		all.application(log, p, truncations, "truncate-"+log, fmt.Sprintf("truncate, segment of %d MB", size))
	}
}

// truncations appends a batch, removes its last ten records, and then removes the others. The figures are the
// medians of both removals.
func truncations(t *task) error {
	l, err := t.open(true, 1)
	if err != nil {
		return err
	}
	log, err := lacks[Truncater](l)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	times := map[string][]time.Duration{}
	truncate := func(figure string, offset int64) error {
		start := time.Now()
		if err := log.TruncateTo(offset); err != nil {
			return err
		}
		times[figure] = append(times[figure], time.Since(start))
		var r Record
		reader := l.(Getter).Reader()
		if reader.Get(offset, &r) == nil {
			return fmt.Errorf("offset %d was not removed", offset)
		}
		if err := reader.Get(offset-1, &r); err != nil {
			return err
		}
		return t.source.CheckAll(&r, offset-1)
	}
	_, _, err = repeat(t.box(), 51, func(int64) error {
		if _, err := l.Append(t.source.Batch(t.Records, t.Batch)); err != nil {
			return err
		}
		return errors.Join(truncate("inside", t.Records+int64(t.Batch)-10), truncate("between", t.Records))
	})
	for figure, all := range times {
		slices.Sort(all)
		t.figures[figure] = float64(all[len(all)/2])
	}
	if err := errors.Join(err, l.Close()); err != nil {
		return err
	}
	return t.verify([]int64{t.Records})
}
