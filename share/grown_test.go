package share

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/offsetslog"
)

func TestAGroupKeepsItsStateAfterTheInternalTopicsHaveGrown(t *testing.T) {
	w := newWorld(t, fromStart)
	w.add(1, 1, 1, 1, 1, 1)
	w.join("a")
	for i := range int32(4) {
		w.fetch("a", 1)
		w.ack("a", int64(i), int64(i), Accept)
		for _, topic := range []string{Topic, offsetslog.Topic} {
			_, err := w.dir.CreatePartition(topic, 2+2*i, nil)
			require.NoError(t, err)
		}
		w.reopen()
		require.EqualValues(t, i+1, w.at().Start)
	}
}
