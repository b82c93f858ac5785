package handover

import (
	"context"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/txn"
)

// kafkaIDs is the number of producer ids that Kafka, which counts from 0, can ever reach. seglog's own lie above.
const kafkaIDs = 1 << 48

// nextProducerID returns an id from which Kafka can count without meeting one that occurs in the
// directory. Low ids come from a copy of another cluster, or from a program. Kafka would take the first
// batch of a new producer with such an id for a retry, and acknowledge it without storing it.
func (h *handover) nextProducerID(ctx context.Context, dir *seglog.Dir) (next int64, err error) {
	pass := func(id int64) {
		if id < kafkaIDs {
			next = max(next, id+1)
		}
	}
	for _, p := range dir.Partitions() {
		log, err := dir.Partition(p.Topic, p.Partition)
		if err == nil {
			err = eachProducerID(ctx, log, pass)
		}
		if app.IsDamage(err) {
			return 0, app.Hint(err, "logtool repair "+typed.ShellWord(h.file(p.Name)))
		} else if err != nil {
			return 0, err
		}
	}
	transactional, err := txn.Read(ctx, dir)
	for _, m := range transactional {
		pass(m.ProducerID)
	}
	return next, err
}

// eachProducerID reads the whole log, because Kafka may rebuild the state of producers that seglog has
// let expire. It also reads that state, which outlasts the records.
func eachProducerID(ctx context.Context, log *seglog.Log, found func(int64)) error {
	for b, err := range log.Batches(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		if err != nil {
			return err
		}
		found(b.ProducerID())
	}
	producers, err := log.Producers()
	for _, p := range producers {
		found(p.ID)
	}
	return err
}
