// Command logtool runs a Kafka-compatible broker, and inspects and repairs logs written by seglog or by
// a Kafka broker.
package main

import (
	"context"
	"os"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/cli"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/internal/tuning"
)

func main() {
	if slices.Contains(os.Args, "serve") {
		tuning.Process() // before signals are caught, since a restart would lose one
	}
	ctx, stop := interrupt.WithSignals(context.Background())
	status := cli.Run(ctx, app.System(), os.Args[1:])
	stop()
	os.Exit(status)
}
