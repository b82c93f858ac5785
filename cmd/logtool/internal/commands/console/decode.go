package console

import (
	"context"
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
)

// schemasFor returns the schemas for the records of a log. The user needs the right to read their topic.
func (r *request) schemasFor(t logdir.Target) *decoding.Source {
	place := decoding.Beside(r.run, t, r.dirs)
	if r.live != nil {
		place = decoding.Place{Open: func(context.Context) (logreader.Reader, func(), error) {
			log, err := r.live.Dir.Partition(schema.Topic, 0)
			if errors.Is(err, seglog.ErrNoPartition) {
				return nil, nil, nil
			}
			return log, func() {}, err
		}}
	}
	return r.schemas.Source(r.ctx, r.run, place.Unless(r.require(read, onTopic, schema.Topic)))
}
