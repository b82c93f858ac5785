package monitor

import (
	"fmt"
	"strings"
)

// fixes has the advice for the causes of /healthz whose reasons do not end in a command. %s is the directory.
var fixes = map[string]string{
	"disk_full":             "logtool top %[1]s, then logtool trim %[1]s --free SIZE --yes",
	"hung_disk":             "check the disk and the kernel's log for %s",
	"failed_partition":      "logtool verify %s; after an I/O error, fix the disk and restart the server",
	"missing_segment":       "stop the server and put the file back, fetch it from a backup with logtool repair %[1]s --remote URL --yes, or give up its records with logtool repair %[1]s --yes",
	"missing_partition":     "put the directory back into %[1]s, or run logtool repair %[1]s/PARTITION --yes, which fetches it from the store, or without a store gives up its records",
	"files_moved":           "put the directory back at %s, and restart the server",
	"transaction_state":     "stop the server, and run logtool repair %s --yes",
	"uncleanable_partition": "logtool verify %s",
}

// Advice splits a reason of /healthz into the problem and what fixes it. The fix may be empty.
// dir is the log directory, quoted for a shell.
func Advice(cause, reason, dir string) (problem, fix string) {
	problem, fix, _ = strings.Cut(reason, "; run: ")
	if format := fixes[cause]; fix == "" && format != "" {
		fix = fmt.Sprintf(format, dir)
	}
	return problem, fix
}
