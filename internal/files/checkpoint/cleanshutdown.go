package checkpoint

import (
	"encoding/json"
	"fmt"

	"github.com/seglog/seglog/internal/vfs"
)

// ReadCleanShutdown reads .kafka_cleanshutdown (CleanShutdownFileHandler.java):
//
//	{"version":0,"brokerEpoch":5}            no newline
//
// The existence of the file means that the last shutdown was clean. The epoch is optional: if the
// file is empty (older brokers left it empty) or damaged, the result `known` is false and there is no
// error. The error is fs.ErrNotExist if the file is missing.
func ReadCleanShutdown(fsys vfs.FS, path string) (brokerEpoch int64, known bool, err error) {
	data, err := vfs.ReadFile(fsys, path, maxSmallFile)
	if err != nil {
		return 0, false, err
	}
	var content struct {
		BrokerEpoch *int64 `json:"brokerEpoch"`
	}
	if json.Unmarshal(data, &content) != nil || content.BrokerEpoch == nil {
		return 0, false, nil
	}
	return *content.BrokerEpoch, true, nil
}

// WriteCleanShutdown creates .kafka_cleanshutdown. It must be the last step of a shutdown, because a
// broker that finds the file skips log recovery.
func WriteCleanShutdown(fsys vfs.FS, path string, brokerEpoch int64) error {
	return vfs.WriteFileAtomic(fsys, path, fmt.Appendf(nil, `{"version":0,"brokerEpoch":%d}`, brokerEpoch))
}
