package topicfile

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/vfs"
)

func TestABrokersChangeReplacesAllSettingsButTheGroups(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, Write(vfs.OS, dir, Content{Topics: map[string]Topic{
		"held":  {Settings: map[string]string{"seglog.retention.groups": "workers", "segment.ms": "5"}},
		"other": {Settings: map[string]string{"segment.ms": "5"}},
	}}))
	changed := &brokermeta.Topic{Settings: map[string]string{"retention.ms": "1"}}
	content, err := Read(vfs.OS, dir, &brokermeta.Metadata{Topics: map[string]*brokermeta.Topic{"held": changed, "other": changed}})
	require.NoError(t, err)
	require.Equal(t, map[string]Topic{
		"held": {Settings: map[string]string{"seglog.retention.groups": "workers", "retention.ms": "1"}, Replaces: Fingerprint(changed)},
	}, content.Topics)
}
