package logdir

import (
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
)

// serverDefaults are the settings with which logtool serve last ran on a directory.
type serverDefaults struct {
	topics  seglog.Options
	offsets time.Duration // as offsetslog.Options.Retention
}

// readServerDefaults returns nil if the directory does not record them, or if a broker's settings or the
// user's server.properties apply instead.
func (d *Dir) readServerDefaults() *serverDefaults {
	if d.App.Broker.Properties != nil || !d.Has(layout.ServerStateName) || d.BelongsToBroker() {
		return nil
	}
	defaults := serverfile.ReadDefaults(d.App.FS, d.Path)
	if defaults.Retention() == nil {
		return nil
	}
	topics, err := seglog.OptionsFromProperties(seglog.Options{}, defaults.OfTopics())
	if err != nil {
		return nil
	}
	return &serverDefaults{topics, times(defaults.OffsetsMillis, time.Millisecond)}
}

// OffsetsRetention returns the offsetslog.Options.Retention of the directory's broker or server. For a
// Kafka broker it assumes the default, unless the user's server.properties has another value. The
// retention of an embedding program is unknown.
func (d *Dir) OffsetsRetention() (retention time.Duration, known bool) {
	if minutes, err := strconv.ParseInt(strings.TrimSpace(d.App.Broker.Properties["offsets.retention.minutes"]), 10, 32); err == nil {
		return times(minutes, time.Minute), true
	}
	switch {
	case d.Open() != nil:
		return 0, false
	case d.server != nil:
		return d.server.offsets, true
	case d.BelongsToBroker():
		return kafkaRetention, true
	}
	return 0, d.App.Broker.Properties != nil
}

// times returns seglog.Forever if n is negative, or if the product does not fit.
func times(n int64, unit time.Duration) time.Duration {
	if n < 0 || n > int64(1<<63-1)/int64(unit) {
		return seglog.Forever
	}
	return time.Duration(n) * unit
}
