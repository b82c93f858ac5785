package mirror

import (
	"context"
	"slices"
	"time"
)

const (
	// A round's budget is the number of bytes that it may transfer over a connection. nextBudget uses these
	// constants to adapt the budget to the speed of the connection.
	minBudget, maxBudget  = 64 << 10, 16 << 20
	maxGrowth             = 8
	usualRound, slowRound = 2 * time.Second, 10 * time.Second
	// usualStep is the time after which a step begins no further round.
	usualStep = 2 * time.Second
)

// nextBudget returns the byte budget of the next round. If the last round was limited by its budget (`full`)
// and took less than usualRound, the budget grows so that a round takes about usualRound. It grows by at most
// the factor maxGrowth, and to at most `most` bytes. If the last round took longer than slowRound, the budget
// is halved.
func nextBudget(budget int, full bool, took time.Duration, most int) int {
	switch {
	case full && took < usualRound:
		return min(int(float64(budget)*min(usualRound.Seconds()/took.Seconds(), maxGrowth)), most)
	case took > slowRound:
		return max(budget/2, minBudget)
	}
	return budget
}

// roundBytes returns how many bytes one round may write, up to `most`. With a rate limit it keeps the rounds
// small, so that the limit also holds over a fraction of a second.
func (c *Copier) roundBytes(most int) int {
	if rate := c.opts.BytesPerSecond; rate > 0 {
		return int(min(int64(most), rate/4+1))
	}
	return most
}

// nextRound returns the partitions for another round of the step that started at `began`. It returns none if
// the step should commit now. With a rate limit a step has only one round, because the Copier pauses between
// steps.
func (c *Copier) nextRound(ctx context.Context, began time.Time, parts []*partition, at readAt) []*partition {
	if ctx.Err() != nil || c.opts.BytesPerSecond > 0 || time.Since(began) > usualStep {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(parts), func(p *partition) bool {
		cur, _ := at(p)
		return cur.Next >= p.until
	})
}
