package interop

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/resume"
)

// startOverResumePoints starts the broker on a partition with files named as resume points. It must
// delete them, since it may then change what they describe.
func (r *roundTrip) startOverResumePoints(topic string) {
	var paths []string
	for _, name := range []string{"seglog.resume.0.deleted", "seglog.resume.1.deleted", "seglog.resume.synced.deleted"} {
		require.True(r.t, resume.IsFile(name))
		path := filepath.Join(r.broker.LogDir, topic+"-0", name)
		require.NoError(r.t, os.WriteFile(path, []byte("a point"), 0o644))
		paths = append(paths, path)
	}
	r.broker.Start()
	r.kafka()
	for _, path := range paths {
		require.NoFileExists(r.t, path)
	}
}
