package serve

import (
	"errors"
	"sync/atomic"

	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/server"
)

// takeCommands lets logtool change the directory through this server. Without the socket, the server still
// serves its clients.
func (s *serve) takeCommands(srv *server.Server, config server.Config, subject *atomic.Pointer[monitor.Subject]) (stop func()) {
	commands, err := control.Listen(srv.Transactions(), control.Options{
		Logger: config.Server.Logger, MapBytes: config.Dir.Cleaner.MapBytes, ForwardedTo: s.forward.clusterOf,
		Health: func() monitor.Health { return subject.Load().Health() },
		Server: func() (*server.Server, func(), error) { return srv, func() {}, nil },
	})
	if err != nil {
		if !errors.Is(err, errors.ErrUnsupported) {
			s.app.Warnf("logtool cannot change the directory while this server runs: %v", err)
		}
		return func() {}
	}
	return commands.Close
}
