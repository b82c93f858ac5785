package forward

import (
	"context"
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/mirror"
)

func (s *source) Positions(context.Context) (mirror.Log, error) {
	log, err := s.dir.Hooks().Partition(mirror.StateTopic, 0)
	if errors.Is(err, seglog.ErrNoPartition) {
		return nil, nil
	}
	return mirror.Local{Log: log}, err
}
