package stat

import (
	"maps"

	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// brokerFigures holds what brokers tell of their partitions.
type brokerFigures map[*kafka.Partition]*kafka.Figures

// askBrokers asks for the figures of those of the selected logs that are on brokers.
func askBrokers(s *selection.Selection) (brokerFigures, error) {
	all := brokerFigures{}
	for c, parts := range selection.ByBroker(s.Logs) {
		figures, err := c.Figures(s.App.Context(), parts)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, figures)
	}
	return all, nil
}

// of returns the figures of a partition. The protocol does not tell the number of segments, so it is -1.
func (b brokerFigures) of(p *kafka.Partition) (f partitionFigures, err error) {
	f.Offsets, f.Segments, f.Size, f.lastTime = p.Offsets(), -1, b[p].Size, b[p].LastTime
	return f, p.Err
}
