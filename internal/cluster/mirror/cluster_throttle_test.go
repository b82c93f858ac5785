package mirror

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func sinkWithBudget(budget int) *clusterSink {
	return &clusterSink{clusterTarget: ToCluster(Cluster{}, "", false).(*clusterTarget), budget: budget}
}

func TestTheBudgetFollowsAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sinkWithBudget(4 << 20)
		s.packer.size = s.budget
		sending := s.startTimer()
		s.Throttle.OnBrokerThrottle(kgo.BrokerMetadata{}, 16*time.Second, true)
		s.adaptBudget(true, 0, sending)
		require.Equal(t, 512<<10, s.budget)

		require.NoError(t, s.awaitThrottle(t.Context()))
		s.adaptBudget(true, time.Millisecond, s.startTimer())
		require.Equal(t, 1<<20, s.budget)
	})
}

func TestATransactionThatPausesHaveTimedOutIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		budget         int
		took, pause    time.Duration
		err, want      error
		timeoutAfterIt time.Duration
	}{
		"a large round":  {maxBudget, 2 * time.Minute, 2 * time.Minute, kerr.ProducerFenced, errRestart, time.Minute},
		"a single batch": {minBudget, 2 * time.Minute, 2 * time.Minute, kerr.ProducerFenced, errRestart, 4 * time.Minute},
		"an outage":      {minBudget, 2 * time.Minute, time.Second, kerr.ProducerFenced, kerr.ProducerFenced, time.Minute},
		"in time":        {minBudget, time.Second, time.Second, kerr.ProducerFenced, kerr.ProducerFenced, time.Minute},
		"a refusal":      {minBudget, 2 * time.Minute, 2 * time.Minute, kerr.InvalidRecord, kerr.InvalidRecord, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := sinkWithBudget(c.budget)
			opened := s.startTimer()
			s.Throttle.OnBrokerThrottle(kgo.BrokerMetadata{}, c.pause, true)
			time.Sleep(c.took) // on the fake clock
			require.Equal(t, c.want, s.explainTimeout(c.err, opened), name)
			require.Equal(t, c.timeoutAfterIt, s.transactionTimeout, name)
		})
	}
}
