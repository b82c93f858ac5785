package server

import (
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// MinMemory is the least memory that Config.FitMemory accepts.
const MinMemory = 48 << 20

// ProcessMemory has the shares of Config.FitMemory that apply to a whole process.
type ProcessMemory struct {
	// Runtime is the value for debug.SetMemoryLimit. The rest of the memory is left for the program's code,
	// socket buffers and the page cache.
	Runtime int64
	// Decompression is the value for record.SetDecompressionBudget.
	Decompression int
}

// FitMemory lowers the defaults of the memory budgets, so that the server needs no more than the given
// number of bytes. It keeps the budgets that are already set. It changes nothing in the process: pass
// the result on if the server is all that the process does. docs/server/running.md has the shares.
func (c *Config) FitMemory(bytes int64) (ProcessMemory, error) {
	if bytes < MinMemory {
		return ProcessMemory{}, &seglog.OptionError{Field: "memory", Value: fmt.Sprint(bytes), Want: fmt.Sprintf("%d MiB or more", MinMemory>>20)}
	}
	lower(&c.Server.Limits.RequestMemory, bytes/8, defaultRequestMemory)
	lower(&c.Server.MaxRequestBytes, bytes/8, defaultMaxRequestBytes)
	lower(&c.Server.MaxFetchBytes, bytes/16, defaultMaxFetchBytes)
	lower(&c.Dir.Cleaner.MapBytes, bytes/6, defaultMapBytes)
	lower(&c.Dir.LookupBytes, bytes/16, defaultLookupBytes)
	return ProcessMemory{Runtime: bytes - bytes/4, Decompression: int(min(bytes/8, record.DecompressionBudget))}, nil
}

const (
	defaultRequestMemory   = 256 << 20
	defaultMaxRequestBytes = 100 << 20
	defaultMaxFetchBytes   = 55 << 20
	// These are the defaults of seglog.DirOptions.
	defaultMapBytes, defaultLookupBytes = 128 << 20, 48 << 20
)

// lower sets an unset option to its share of the memory, if that is less than its default.
func lower[T int32 | int64](option *T, share, byDefault int64) {
	if *option == 0 && share < byDefault {
		*option = T(share)
	}
}
