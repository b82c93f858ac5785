package serve

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/broker/tuning"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
)

// defaultReserve is the default of --disk-reserve.
const defaultReserve = 32 << 20

// reserveFlag is a size that may also be 0.
type reserveFlag struct{ app.SizeFlag }

func (f *reserveFlag) Set(s string) error {
	if s == "0" {
		f.SizeFlag = 0
		return nil
	}
	return f.SizeFlag.Set(s)
}

// fitResources gives the server a reserve on its disk, and fits it into --memory or the limit of its
// container.
func (s *serve) fitResources(cmd *cobra.Command, config *server.Config) error {
	config.Dir.ReserveBytes = defaultReserve
	if cmd.Flags().Changed("disk-reserve") {
		config.Dir.ReserveBytes = cmp.Or(int64(s.reserve.SizeFlag), -1)
	}
	memory := int64(s.memory)
	if memory == 0 {
		if memory = tuning.MemoryLimit(os.DirFS("/")); memory == 0 {
			return nil
		}
		if memory < server.MinMemory {
			s.app.Warnf("the container has %d MiB of memory, and the server may need %d MiB", memory>>20, server.MinMemory>>20)
			memory = server.MinMemory
		}
	}
	process, err := config.FitMemory(memory)
	if err != nil {
		return app.UsageErrorf("--memory is %d bytes, want %d MiB or more", memory, server.MinMemory>>20)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(process.Runtime)
	}
	record.SetDecompressionBudget(process.Decompression)
	return nil
}
