package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
)

func TestARefusalIsForgottenOnceNobodyRetries(t *testing.T) {
	batch := func(sequence int32) record.Batch {
		var b record.Builder
		b.Reset(record.BuilderOptions{Producer: &record.Producer{ID: 1, BaseSequence: sequence}})
		require.NoError(t, b.Append(record.Record{}))
		built, err := b.Build()
		require.NoError(t, err)
		parsed, err := record.Parse(built)
		require.NoError(t, err)
		return parsed
	}
	synctest.Test(t, func(t *testing.T) {
		var r retries
		for range 5 {
			r.refused("t", kmsg.ProduceRequestTopicPartition{Records: batch(3).Bytes()}, notLeaderOrFollower)
			time.Sleep(retryMemory - time.Second) // the clock is simulated
			require.EqualValues(t, 3, r.due("t", 0, batch(4)))
		}
		time.Sleep(2 * retryMemory) // as above
		require.EqualValues(t, 4, r.due("t", 0, batch(4)))
	})
}
