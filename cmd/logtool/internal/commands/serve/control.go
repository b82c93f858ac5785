package serve

import (
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/control"
	"github.com/seglog/seglog/server"
)

// takeCommands lets logtool change the directory through this server. Without the socket, the server still
// serves its clients.
func (s *serve) takeCommands(dir *seglog.Dir, srv *server.Server, config server.Config) (stop func()) {
	commands, err := control.Listen(dir, control.Options{
		Logger: config.Server.Logger, MapBytes: config.Dir.Cleaner.MapBytes, ForwardedTo: s.forward.clusterOf,
	})
	if err != nil {
		if !errors.Is(err, errors.ErrUnsupported) {
			s.app.Warnf("logtool cannot change the directory while this server runs: %v", err)
		}
		return func() {}
	}
	// logtool ignores the address, but the protocol needs one. The listener ends only with the server.
	go srv.ServeListener(commands.Kafka(), server.ListenerOptions{Advertise: "localhost:9092", Trusted: true})
	return commands.Close
}
