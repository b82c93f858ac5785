package browse

import (
	"cmp"
	"context"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// Topic has the partitions of a topic that are here.
type Topic struct {
	Name       string
	Internal   bool
	Partitions []*Partition // in order; a directory may lack some
}

// URL is the page of the topic's records.
func (t *Topic) URL() string { return "/topics/" + t.Name }

// Elsewhere returns how many partitions a Kafka broker's directory lacks, because other brokers have them.
func (t *Topic) Elsewhere() int {
	home := t.Partitions[0].Home
	if home == nil || !t.Partitions[0].Implicit {
		return 0
	}
	cluster, _ := home.Cluster() // without it the number is unknown
	if known := cluster.Topic(t.Name); known != nil {
		return max(0, len(known.Partitions)-len(t.Partitions))
	}
	return 0
}

// Incarnation returns a text that changes when the topic is deleted and created again.
func (t *Topic) Incarnation(a *app.App) string { return t.Partitions[0].Incarnation(a) }

// Numbered returns nil if the topic lacks the partition. t may be nil.
func (t *Topic) Numbered(n int32) *Partition {
	if t == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(t.Partitions, n, func(p *Partition, n int32) int { return cmp.Compare(p.Partition, n) })
	if !found {
		return nil
	}
	return t.Partitions[i]
}

// Figures are the sums of some partitions.
type Figures struct {
	Records Count
	// Size is -1 if it is unknown. Offloaded is the part of it that is only in a store.
	Size, Offloaded int64
	Failed          int // partitions that cannot be read
	Err             error
}

// Sum returns the figures of partitions, which are open or have an Err.
func (c *Counting) Sum(ctx context.Context, partitions []*Partition) (f Figures) {
	var onBroker []*kafka.Partition
	for _, p := range partitions {
		if p.Err != nil {
			f.Failed, f.Err = f.Failed+1, p.Err
			continue
		}
		f.Records.Add(c.Count(p, p.Start))
		if p.Log == nil {
			onBroker = append(onBroker, p.Broker)
			continue
		}
		local, err := p.Log.Size()
		offloaded := p.Log.Tiers().OffloadedBytes
		f.Size, f.Offloaded, f.Err = f.Size+local+offloaded, f.Offloaded+offloaded, cmp.Or(f.Err, err)
	}
	if f.Failed > 0 { // a sum of the others would look complete
		f.Size, f.Offloaded = -1, 0
	}
	if len(onBroker) == 0 || f.Failed > 0 {
		return f
	}
	sizes, err := onBroker[0].Client.Figures(ctx, onBroker)
	for _, p := range onBroker {
		if err != nil || sizes[p].Size < 0 {
			f.Size = -1
			break
		}
		f.Size += sizes[p].Size
	}
	return f
}
