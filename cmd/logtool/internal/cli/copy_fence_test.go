package cli

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// fencing models Redpanda: a transaction begins with control batches, and the last stable offset stays at the first.
type fencing struct {
	side
	fences int
	hidden bool // fetches leave the control batches out

	mu    sync.Mutex
	began map[string]int64 // by topic, while a transaction is open
}

const fenceProducer = 1 << 40

func (f *fencing) answer(_ int, req kmsg.Request, pass func() kmsg.Response) kmsg.Response {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		for _, topic := range req.Topics {
			for _, name := range f.Dir().Topics() {
				if name == topic.Topic || f.hasID(name, topic.TopicID) {
					f.begin(name)
				}
			}
		}
	case *kmsg.EndTxnRequest:
		clear(f.began)
	}
	resp := pass()
	switch resp := resp.(type) {
	case *kmsg.ListOffsetsResponse:
		for _, topic := range resp.Topics {
			if first, open := f.began[topic.Topic]; open && req.(*kmsg.ListOffsetsRequest).IsolationLevel == 1 {
				topic.Partitions[0].Offset = min(topic.Partitions[0].Offset, first)
			}
		}
	case *kmsg.FetchResponse:
		for _, topic := range resp.Topics {
			topic.Partitions[0].RecordBatches = f.shown(topic.Partitions[0].RecordBatches)
		}
	}
	return resp
}

func (f *fencing) hasID(topic string, id [16]byte) bool {
	m, err := checkpoint.ReadPartitionMetadata(vfs.OS, filepath.Join(f.path(), topic+"-0", "partition.metadata"))
	return err == nil && m.TopicID == id
}

func (f *fencing) begin(topic string) {
	if _, open := f.began[topic]; open {
		return
	}
	log := f.log(topic, 0)
	f.began[topic] = log.Offsets().End
	for range f.fences {
		_, err := log.EndTransaction(seglog.Producer{ID: fenceProducer}, seglog.Abort, nil)
		assert.NoError(f.t, err)
	}
}

func (f *fencing) shown(batches []byte) []byte {
	kept := []byte{}
	for b, err := record.Parse(batches); err == nil; b, err = record.Parse(batches) {
		if !f.hidden || b.ProducerID() != fenceProducer {
			kept = append(kept, batches[:b.Size()]...)
		}
		batches = batches[b.Size():]
	}
	return kept
}

func TestCopyMovesGroupsWhateverControlRecordsTheTargetAdds(t *testing.T) {
	for _, fences := range []int{1, 3} {
		for _, hidden := range []bool{false, true} {
			t.Run(fmt.Sprint(fences, ",hidden=", hidden), func(t *testing.T) {
				from, to := twoSides(t)
				model := &fencing{side: to, fences: fences, hidden: hidden, began: map[string]int64{}}
				url := newService(t, to, 1, model.answer)
				for end := 10; end <= 30; end += 10 {
					from.add(end-10, end)
					from.commit("g", int64(end-3))
					got := run(t, "copy", from.url, url)
					require.Equal(t, []any{0, ""}, []any{got.status, got.stderr})
					require.Equal(t, from.records(), to.records())
					require.Equal(t, from.unread("g"), to.unread("g"))
				}
				require.EqualValues(t, 3*(fences+10+1), to.log("orders", 0).Offsets().End)

				to.add(100, 101)
				from.add(30, 40)
				from.commit("g", 40)
				require.Contains(t, run(t, "copy", from.url, url).stderr, "records of other writers")
				require.Equal(t, "100", string(to.unread("g")[0].Value))
			})
		}
	}
}
