package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// FirstProducerID lies far above the ids of a Kafka cluster, which counts from 0.
const FirstProducerID = 1 << 48

const producerIDsFormat = "version 1\nnext %d\n"

// ReadProducerIDs returns the first producer id that a log directory has not reserved, or 0 if it has reserved none.
func ReadProducerIDs(fsys vfs.FS, logDir string) (next int64, err error) {
	path := filepath.Join(logDir, layout.ProducerIDsName)
	data, err := vfs.ReadFile(fsys, path, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	_, err = fmt.Sscanf(string(data), producerIDsFormat, &next)
	if err != nil || next < FirstProducerID || next > math.MaxInt64/2 {
		return 0, fmt.Errorf("%w: %s is damaged or of a newer version; if the clock is right, you can remove it",
			ErrCorrupt, path)
	}
	return next, nil
}

// WriteProducerIDs stores what ReadProducerIDs returns. It is atomic and durable.
func WriteProducerIDs(fsys vfs.FS, logDir string, next int64) error {
	path := filepath.Join(logDir, layout.ProducerIDsName)
	return vfs.WriteFileAtomic(fsys, path, fmt.Appendf(nil, producerIDsFormat, next))
}
