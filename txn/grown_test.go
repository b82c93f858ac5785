package txn

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIDsKeepTheirStateAfterTheTopicHasGrown(t *testing.T) {
	n := newNode(t, manual)
	before := map[string]Session{}
	for i := range 10 {
		id := fmt.Sprint("id", i)
		before[id] = n.session(id, false)
	}
	_, err := n.dir.CreatePartition(Topic, 4, nil)
	require.NoError(t, err)
	for range 2 {
		n.kill()
		for id, earlier := range before {
			now := n.session(id, false)
			require.Equal(t, earlier.ProducerID, now.ProducerID)
			require.Greater(t, now.Epoch, earlier.Epoch)
			before[id] = now
		}
	}
}
