// Command logtool runs a Kafka-compatible broker, and inspects and repairs logs written by seglog or by
// a Kafka broker.
package main

import (
	"context"
	"os"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/cli"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
)

func main() {
	ctx, stop := interrupt.WithSignals(context.Background())
	status := cli.Run(ctx, app.System(), os.Args[1:])
	stop()
	os.Exit(status)
}
