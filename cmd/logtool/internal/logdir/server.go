package logdir

import (
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/operate/control"
)

// OffsetsRetention returns the offsetslog.Options.Retention of the directory's broker or server. For a
// Kafka broker it assumes the default, unless the user's server.properties has another value. The
// retention of an embedding program is unknown.
func (d *Dir) OffsetsRetention() (retention time.Duration, known bool) {
	if minutes, err := strconv.ParseInt(strings.TrimSpace(d.App.Broker.Properties["offsets.retention.minutes"]), 10, 32); err == nil {
		return times(minutes, time.Minute), true
	}
	switch served := serverfile.ReadDefaults(d.App.FS, d.Path); {
	case d.Open() != nil:
		return 0, false
	case d.App.Broker.Properties == nil && d.isServers() && served.Retention() != nil:
		return times(served.OffsetsMillis, time.Millisecond), true
	case d.BelongsToBroker():
		return kafkaRetention, true
	}
	return 0, d.App.Broker.Properties != nil
}

// times returns -1 if n is negative, or if the product does not fit.
func times(n int64, unit time.Duration) time.Duration {
	if n < 0 || n > int64(1<<63-1)/int64(unit) {
		return -1
	}
	return time.Duration(n) * unit
}

// IsServed reports whether "logtool serve" holds the directory.
func (d *Dir) IsServed() bool {
	server, err := control.Find(d.Path)
	return server != nil || err != nil
}

// Server returns a client of the "logtool serve" that holds the log's directory, or nil if there is none.
func (t Target) Server() (*control.Client, error) {
	if t.Home == nil {
		return nil, nil
	}
	return control.Find(t.Home.Path)
}
