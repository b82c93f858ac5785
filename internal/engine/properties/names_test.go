package properties

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAMessageForAnOperatorNamesSettings(t *testing.T) {
	for message, want := range map[string]string{
		"set RetentionTime.":                           "set retention.ms.",
		"too large (Options.SegmentBytes)":             "too large (segment.bytes)",
		"see TimestampBeforeMax and TimestampAfterMax": "see message.timestamp.before.max.ms and message.timestamp.after.max.ms",
		"lower MaxOpenSegments (Options.MaxMetadata)":  "lower seglog.max.open.segments (offset.metadata.max.bytes)",
	} {
		require.Equal(t, want, ForOperator(message))
	}
	const names = `Pack /data/RetentionTime SegmentBytes-0 topic "SegmentBytes" C:\RetentionTime`
	require.Equal(t, names, ForOperator(names))
}
