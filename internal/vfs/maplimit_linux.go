package vfs

import (
	"bytes"
	"os"
	"strconv"
	"sync"
)

// MapLimit returns how many mappings the process may have.
var MapLimit = sync.OnceValue(func() int {
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count") // the file may be hidden in a container
	if n, err := strconv.Atoi(string(bytes.TrimSpace(text))); err == nil {
		return n
	}
	return 65530
})
