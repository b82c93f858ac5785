package servelog

import (
	"context"
	"io"
	"log/slog"
	"strings"

	"github.com/seglog/seglog/internal/engine/retention"
)

// JSONLog replaces stderr, so that every line there is JSON. It turns logtool's own warnings and errors
// into records like those of the server.
type JSONLog struct{ To io.Writer }

// Logger returns a logger that writes to the same stream.
func (j JSONLog) Logger(level slog.Level) *slog.Logger {
	return slog.New(slog.NewJSONHandler(j.To, &slog.HandlerOptions{Level: level}))
}

// Write logs b, which must be one whole message.
func (j JSONLog) Write(b []byte) (int, error) {
	log, text := j.Logger(slog.LevelInfo), strings.TrimSpace(string(b))
	if warning, ok := strings.CutPrefix(text, "logtool: warning: "); ok {
		log.Warn(warning)
	} else if failure, ok := strings.CutPrefix(text, "logtool: "); ok {
		log.Error(failure)
	} else if text != "" {
		log.Info(text)
	}
	return len(b), nil
}

// OnlyDeletions drops the lines below the level of warnings, except for those that report deleted segments.
type OnlyDeletions struct{ slog.Handler }

// Handle implements slog.Handler.
func (h OnlyDeletions) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn && r.Message != retention.Removed {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h OnlyDeletions) WithAttrs(attrs []slog.Attr) slog.Handler {
	return OnlyDeletions{h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h OnlyDeletions) WithGroup(name string) slog.Handler {
	return OnlyDeletions{h.Handler.WithGroup(name)}
}
