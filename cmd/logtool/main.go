// Command logtool looks into commit logs and repairs them: those of seglog and
// those a Kafka broker has written.
package main

import (
	"context"
	"os"

	"github.com/seglog/seglog/cmd/logtool/internal/cli"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
)

func main() {
	ctx, stop := interrupt.WithSignals(context.Background())
	status := cli.Run(ctx, cli.System(), os.Args[1:])
	stop()
	os.Exit(status)
}
