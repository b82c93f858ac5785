// Package profile summarizes batches and records: sizes, codecs, keys and timestamps. Its memory use
// does not grow with their number.
package profile

import (
	"github.com/axiomhq/hyperloglog"
	"github.com/cespare/xxhash/v2"

	"github.com/seglog/seglog/record"
)

// Profile accumulates the records of one topic, or merges the profiles of several.
type Profile struct {
	Counts
	topic                                string
	batchBytes, batchRecords, valueBytes histogram
	codecs                               [8]Codec
	distinct                             *hyperloglog.Sketch
	heavy                                heavyKeys
	merged                               []Key
	timeline                             timeline

	newest         int64 // largest timestamp in the current log
	records, plain int64 // of the current batch
}

// Counts are the exact figures of a Summary.
type Counts struct {
	Keyed      int64 `json:"records_with_key"`
	Tombstones int64 `json:"tombstones"`
	// OutOfOrder counts records that are older than one before them in their partition.
	OutOfOrder int64 `json:"out_of_order"`
	MaxLateMs  int64 `json:"max_late_ms"`
}

// Codec holds the compression totals of one codec.
type Codec struct {
	Codec        string `json:"codec"`
	Batches      int64  `json:"batches"`
	Stored       int64  `json:"stored_bytes"`
	Uncompressed int64  `json:"uncompressed_bytes"`
}

// Summary is the result of a Profile. It excludes control batches.
type Summary struct {
	Counts
	// DistinctKeys is an estimate by HyperLogLog, with a standard error of 0.8%.
	DistinctKeys int64    `json:"distinct_keys"`
	HeaviestKeys []Key    `json:"heaviest_keys"`
	Codecs       []Codec  `json:"compression"`
	BatchBytes   []Bucket `json:"batch_bytes"`
	BatchRecords []Bucket `json:"batch_records"`
	ValueBytes   []Bucket `json:"value_bytes"`
	// Timeline has the periods of PeriodMinutes in which there are records.
	Timeline      []Period `json:"timeline"`
	PeriodMinutes int64    `json:"period_minutes"`
}

// New returns an empty profile. With values it keeps the last value of each heavy key.
func New(topic string, values bool) *Profile {
	return &Profile{topic: topic, distinct: hyperloglog.New14(), heavy: heavyKeys{values: values}}
}

// BeginLog marks the start of a new partition.
func (p *Profile) BeginLog() { p.newest = 0 }

// Record adds a record of the batch b.
func (p *Profile) Record(b record.Batch, r *record.Record) {
	size := int64(record.RecordSize(*r, int32(r.Offset-b.BaseOffset()), r.Timestamp-b.BaseTimestamp()))
	p.records++
	p.plain += size
	if r.Value == nil {
		p.Tombstones++
	} else {
		p.valueBytes.add(int64(len(r.Value)))
	}
	if r.Key != nil {
		hash := xxhash.Sum64(r.Key)
		p.Keyed++
		if isNew := p.heavy.add(hash, r); isNew {
			p.distinct.InsertHash(hash)
		}
	}
	if r.Timestamp < 0 {
		return
	}
	if r.Timestamp < p.newest {
		p.OutOfOrder++
		p.MaxLateMs = max(p.MaxLateMs, p.newest-r.Timestamp)
	}
	p.newest = max(p.newest, r.Timestamp)
	p.timeline.add(r.Timestamp, 1, 0)
}

// EndBatch adds a batch, after its records.
func (p *Profile) EndBatch(b record.Batch) {
	stored, plain := int64(b.Size()), record.HeaderSize+p.plain
	if b.Codec() == record.None {
		plain = stored
	}
	p.codecs[b.Codec()&7].add(Codec{Batches: 1, Stored: stored, Uncompressed: plain})
	p.batchBytes.add(stored)
	p.batchRecords.add(p.records)
	if b.MaxTimestamp() >= 0 {
		p.timeline.add(b.MaxTimestamp(), 0, stored)
	}
	p.records, p.plain = 0, 0
}

func (c *Codec) add(other Codec) {
	c.Batches += other.Batches
	c.Stored += other.Stored
	c.Uncompressed += other.Uncompressed
}

// Merge adds the profile of another topic.
func (p *Profile) Merge(other *Profile) {
	p.Keyed += other.Keyed
	p.Tombstones += other.Tombstones
	p.OutOfOrder += other.OutOfOrder
	p.MaxLateMs = max(p.MaxLateMs, other.MaxLateMs)
	p.batchBytes.merge(&other.batchBytes)
	p.batchRecords.merge(&other.batchRecords)
	p.valueBytes.merge(&other.valueBytes)
	for i, c := range other.codecs {
		p.codecs[i].add(c)
	}
	_ = p.distinct.Merge(other.distinct) // fails only for another precision
	p.merged = heaviest(append(p.merged, other.heavy.keys(other.topic)...))
	p.timeline.merge(&other.timeline)
}

// Summary returns the totals so far.
func (p *Profile) Summary() *Summary {
	s := &Summary{
		Counts: p.Counts, DistinctKeys: min(int64(p.distinct.Estimate()), p.Keyed),
		HeaviestKeys: heaviest(append(p.heavy.keys(p.topic), p.merged...)), Codecs: []Codec{},
		BatchBytes: p.batchBytes.buckets(), BatchRecords: p.batchRecords.buckets(), ValueBytes: p.valueBytes.buckets(),
		Timeline: p.timeline.sorted(), PeriodMinutes: 1 << p.timeline.shift,
	}
	for i, c := range p.codecs {
		c.Codec = record.Codec(i).String()
		if c.Batches > 0 {
			s.Codecs = append(s.Codecs, c)
		}
	}
	return s
}
