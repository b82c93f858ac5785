package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// StateTopic is the compacted topic in which a target cluster stores the positions of all copies.
// The package comment describes its records.
const StateTopic = "_seglog_copy"

const (
	stateVersion = 1
	// spareVersion is the version of an owner record whose field IDs is above 1, which means that spare
	// transactional ids are in use (see cluster_owner.go). seglog 0.3.0 would not fence the spare ids. The
	// higher version makes that release refuse the record.
	spareVersion = 2
)

// stateSettings returns the settings with which StateTopic is created.
func stateSettings() map[string]string {
	return map[string]string{"cleanup.policy": "compact", "segment.bytes": "16777216"}
}

// owner is a record of the state topic. It holds the id of the run that owns a copy. The owner is the run that
// has most recently taken over the copy.
type owner struct {
	Version int    `json:"version"`
	Run     string `json:"run"`
	// IDs is how many of the copy's transactional ids the next session must fence, because each of those ids
	// may have an unfinished transaction. The count begins with the usual id; see transactionalID. seglog 0.3.0
	// does not write this field, so IDs is 0 in its records.
	IDs int `json:"ids"`
}

func newOwner(run string, ids int) owner {
	if ids > 1 {
		return owner{spareVersion, run, ids}
	}
	return owner{stateVersion, run, ids}
}

func (o *owner) validate() error {
	if o.IDs < 0 || o.IDs > maxIDs {
		return fmt.Errorf("it counts %d transactional ids, want at most %d", o.IDs, maxIDs)
	}
	return nil
}

type storedPage struct {
	Version int `json:"version"`
	page
}

func positionKey(name string, tp offsetslog.TopicPartition) string {
	return name + "/" + partitionKey(tp)
}

func pageKey(name string, tp offsetslog.TopicPartition, p page) string {
	return fmt.Sprintf("%s/%d", positionKey(name, tp), p.sourceEnd)
}

// stateRecord returns a record of the state topic. A nil value gives a tombstone.
func stateRecord(key string, value any) record.Record {
	r := record.Record{Timestamp: time.Now().UnixMilli(), Key: []byte(key)}
	if value != nil {
		r.Value, _ = json.Marshal(value) // these types always encode
	}
	return r
}

// stateReader collects the committed records that one copy has written to the state topic. It reads at
// read_uncommitted and applies the transaction markers itself, because an open transaction of another copy
// would block a read_committed reader.
type stateReader struct {
	name   string
	next   int64
	values map[string][]byte
	open   map[int64][]record.Record // the records of open transactions, by producer id
	// aborted holds the values that aborted transactions have written after those in `values`.
	aborted map[string][]byte
	// others maps "TOPIC" and "TOPIC/SOURCE_ID" to the name of another copy that has written to that topic.
	// SOURCE_ID is the topic id in that copy's source. The map is used only for errors and warnings.
	others map[string]string
}

// newStateReader returns a reader for the copy `name` that begins at the offset `from`.
func newStateReader(name string, from int64) *stateReader {
	return &stateReader{
		name: name, next: from, values: map[string][]byte{}, open: map[int64][]record.Record{}, aborted: map[string][]byte{}, others: map[string]string{},
	}
}

func (s *stateReader) noteOther(r *record.Record) {
	var cur cursor
	if fields := strings.Split(string(r.Key), "/"); len(fields) == 3 && json.Unmarshal(r.Value, &cur) == nil {
		s.others[fields[1]] = fields[0]
		if cur.SourceID != "" {
			s.others[fields[1]+"/"+cur.SourceID] = fields[0]
		}
	}
}

// read continues where the previous call has stopped, and reads to the end of the partition.
func (s *stateReader) read(ctx context.Context, p *kafka.Partition, it *record.Iterator) error {
	if err := p.Client.Refresh(ctx, []*kafka.Partition{p}); err != nil || p.Err != nil {
		return cmp.Or(err, p.Err)
	}
	for b, err := range p.Batches(ctx, max(s.next, p.Offsets().Start), nil) {
		if err != nil {
			return err
		}
		s.next = b.NextOffset()
		producer := b.ProducerID()
		if b.IsControl() && !kafka.EndsTransaction(b) {
			continue
		}
		if b.IsControl() {
			if kafka.Marker(b) == record.Commit {
				s.apply(s.open[producer]...)
			} else {
				for _, r := range s.open[producer] {
					s.aborted[string(r.Key)] = r.Value
				}
			}
			delete(s.open, producer)
			continue
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return err
			}
			if name, _, _ := strings.Cut(string(r.Key), "/"); name != s.name {
				s.noteOther(r)
			} else if b.IsTransactional() {
				s.open[producer] = append(s.open[producer], r.Clone())
			} else {
				s.apply(r.Clone())
			}
		}
	}
	return nil
}

func (s *stateReader) apply(records ...record.Record) {
	for _, r := range records {
		s.values[string(r.Key)] = r.Value
		delete(s.aborted, string(r.Key))
		if r.Value == nil {
			delete(s.values, string(r.Key))
		}
	}
}

func (s *stateReader) decode(key string, into any) error {
	var head struct{ Version int }
	err := json.Unmarshal(s.values[key], &head)
	newest := stateVersion
	if key == s.name {
		newest = spareVersion
	}
	if err == nil && (head.Version < stateVersion || head.Version > newest) {
		err = fmt.Errorf("it has version %d, and this seglog reads version %d", head.Version, newest)
	}
	if err == nil {
		err = json.Unmarshal(s.values[key], into)
	}
	if checked, ok := into.(interface{ validate() error }); ok && err == nil {
		err = checked.validate()
	}
	if err != nil {
		return fmt.Errorf("the record %.300q: %w", key, err)
	}
	return nil
}

// owner returns the owner record of the copy, or the zero value if there is none.
func (s *stateReader) owner() (o owner, err error) {
	if s.values[s.name] != nil {
		err = s.decode(s.name, &o)
	}
	return o, err
}

func (s *stateReader) positions() (map[offsetslog.TopicPartition]*position, error) {
	positions, pages := map[offsetslog.TopicPartition]*position{}, map[offsetslog.TopicPartition][]page{}
	for key := range s.values {
		fields := strings.Split(key, "/")
		if len(fields) == 1 {
			continue
		}
		n, err := strconv.ParseInt(fields[min(2, len(fields)-1)], 10, 32)
		tp := offsetslog.TopicPartition{Topic: fields[1], Partition: int32(n)}
		switch {
		case err != nil || len(fields) < 3 || len(fields) > 4:
			err = errors.New("unknown key " + strconv.Quote(key[:min(len(key), 300)]))
		case len(fields) == 3:
			positions[tp] = new(position)
			err = s.decode(key, positions[tp])
			if aborted := new(position); json.Unmarshal(s.aborted[key], aborted) == nil && aborted.TargetID == positions[tp].TargetID {
				positions[tp].aborted = aborted
			}
		default:
			var p storedPage
			err = s.decode(key, &p)
			pages[tp] = append(pages[tp], p.page)
		}
		if err != nil {
			return nil, err
		}
	}
	for tp, p := range positions {
		p.full = slices.SortedFunc(slices.Values(pages[tp]), func(a, b page) int { return cmp.Compare(a.sourceEnd, b.sourceEnd) })
	}
	return positions, nil
}
