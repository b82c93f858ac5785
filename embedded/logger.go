package embedded

import (
	"context"
	"log/slog"
	"slices"
	"strings"
)

// warnings passes only warnings and errors to the handler that it returns. It asks for that handler each time,
// because a program may call slog.SetDefault after Open.
type warnings func() slog.Handler

func defaultHandler() slog.Handler { return slog.Default().Handler() }

func (w warnings) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && w().Enabled(ctx, level)
}

func (w warnings) Handle(ctx context.Context, r slog.Record) error {
	// Kept settings lose nothing, and each restart of a program with a consumer.Queue keeps those of its retry topics.
	if strings.HasPrefix(r.Message, "keeping settings of an earlier start") {
		return nil
	}
	return w().Handle(ctx, r)
}

func (w warnings) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warnings(func() slog.Handler { return w().WithAttrs(slices.Clone(attrs)) })
}

func (w warnings) WithGroup(name string) slog.Handler {
	return warnings(func() slog.Handler { return w().WithGroup(name) })
}
