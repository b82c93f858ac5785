package handover

import (
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/latest"
)

// warnOfWaiting names the jobs for later and the keys with an expiry, on which Kafka does not act. It reads the whole
// topic, because a table needs no setting.
func (h *handover) warnOfWaiting(ctx context.Context, dir *seglog.Dir, t *brokermeta.Topic) error {
	if brokermeta.IsInternal(t.Name) {
		return nil
	}
	var total int64
	for n := range t.Partitions {
		log, err := dir.Partition(t.Name, n)
		if err != nil {
			continue // it is missing, or the open for writing reports the error
		}
		count, err := countWaiting(ctx, log)
		if err != nil {
			return err
		}
		total += count
	}
	switch {
	case total == 0:
	case t.Name == erasure.JobsTopic:
		h.app.Warnf("%s has %s, which Kafka will not deliver", t.Name, app.Plural(total, "waiting job", "waiting jobs"))
	default:
		h.app.Warnf("%s has %s with an expiry, which Kafka will keep until a client deletes them", t.Name, app.Plural(total, "key", "keys"))
	}
	return nil
}

// countWaiting counts the keys whose latest record has a time. From an open transaction on, it counts each key that may
// have one in the end. It leaves out damaged records.
func countWaiting(ctx context.Context, log *seglog.Log) (int64, error) {
	stable, err := log.LastStableOffset()
	if err != nil {
		return 0, err
	}
	keys, from := map[string]bool{}, int64(seglog.FromStart)
	for _, opts := range []seglog.IterOptions{{To: seglog.Before(stable), SkipDamaged: true}, {Isolation: seglog.ReadLogEnd, SkipDamaged: true}} {
		for r, err := range log.Records(ctx, from, &opts) {
			switch {
			case errors.Is(err, seglog.ErrCorrupt):
			case err != nil:
				return 0, err
			case r.Key == nil:
			case r.Value != nil && slices.ContainsFunc(r.Headers, func(h seglog.Header) bool { return h.Key == latest.DueKey }):
				keys[string(r.Key)] = true
			case r.Offset < stable:
				delete(keys, string(r.Key))
			}
		}
		from = stable
	}
	return int64(len(keys)), nil
}
