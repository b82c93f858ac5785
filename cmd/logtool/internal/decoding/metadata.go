package decoding

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/kafkadump"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/metarecord"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// This file decodes __cluster_metadata, its snapshots, and __remote_log_metadata.

func decodeMetadata(topic string, value []byte) *Part {
	r, err := metarecord.Decode(topic, value)
	p := &Part{Err: err}
	p.JSON = r.JSON
	if len(r.UnknownTags) > 0 {
		p.Loss = fmt.Sprintf("the JSON lacks unknown tagged fields, such as tag %d", r.UnknownTags[0])
	}
	return p
}

// Control decodes the value of a control record of KRaft, such as the header of a snapshot.
func (d *Decoder) Control(r *record.Record) *Part {
	p := &Part{}
	if d == nil || d.metadata != brokermeta.MetadataTopic {
		return p
	}
	if name, data := kafkadump.KRaftControl(r); data != nil {
		p.JSON = fmt.Appendf(nil, `{"type":%q,"version":0,"data":%s}`, name, data)
	}
	return p
}

// metadataTopicOf recognizes a snapshot, or a copy that is not named like a partition: by the directory that it is
// in, or by its first record. It returns "" for any other log.
func metadataTopicOf(ctx context.Context, reader logreader.Reader) string {
	log, ok := reader.(*seglog.Log)
	if !ok {
		return ""
	}
	if own, err := layout.ParseDir(filepath.Base(log.Dir())); err == nil && own.State == layout.Live {
		return ""
	}
	for _, path := range []string{log.Dir(), filepath.Dir(log.Dir())} {
		if name, err := layout.ParseDir(filepath.Base(path)); err == nil && metarecord.Knows(name.Topic) {
			return name.Topic
		}
	}
	if log.Tiers().OffloadedSegments > 0 {
		return ""
	}
	var it record.Iterator
	defer it.Close()
	start := log.Offsets().Start
	for b, err := range log.Batches(ctx, start, &seglog.IterOptions{To: start + 1, Isolation: seglog.ReadUncommitted}) { // the reader reports an error
		if err != nil || !b.IsControl() || it.Reset(b) != nil || !it.Next() {
			break
		}
		if _, data := kafkadump.KRaftControl(it.Record()); data != nil {
			return brokermeta.MetadataTopic
		}
	}
	return ""
}
