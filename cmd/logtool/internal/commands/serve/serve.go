package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/console"
	"github.com/seglog/seglog/cmd/logtool/internal/front"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/servelog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/broker/tuning"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

const (
	defaultListen   = "127.0.0.1:9092"
	temporaryPrefix = "seglog-"
	networkFlag     = "allow-unauthenticated-network"
	unencryptedFlag = "allow-unencrypted-network"
	metricsFlag     = "allow-unauthenticated-metrics"
)

type serve struct {
	safety.Guard

	policyGiven            bool // log.cleanup.policy is set
	app                    *app.App
	listen, advertise, set []string
	config                 string
	configText             []byte // of that file, as it was last read
	sync, logFormat        *app.EnumFlag
	journal, journalGiven  bool
	network, unencrypted   bool
	users                  string
	tls                    server.TLSFiles
	metrics                string
	openMetrics            bool
	remote                 remoteFlags
	without                withoutFlags
	standby                standbyFlags
	forward                forwardFlags
	console                consoleFlags
	topicFlags             []string
	topics                 []startTopic
	test                   testMode
	hangups                <-chan os.Signal
	memory                 app.SizeFlag
	reserve                reserveFlag
	env, ignoreUnknown     bool
	temporary              bool
	variables              *variables // empty without --env
}

func newServeCommand(a *app.App) *cobra.Command {
	s := serve{app: a, sync: app.NewEnum("always", "always", "never", "remote"), logFormat: app.NewEnum("text", "text", "json")}
	cmd := &cobra.Command{
		Use:   "serve [DIR]",
		Short: "run a Kafka-compatible broker on a log directory",
		Long: `Serve a log directory to Kafka clients, as a cluster of one broker.

DIR is created if it is missing. It can be the directory of a stopped Kafka broker.
The setting log.dirs can take its place. With --temporary, the data goes to a directory
that is removed when the server stops. Ctrl-C or SIGTERM stops the server cleanly.

After its first request, a client connects to the advertised address. Set it if
clients come through a port mapping. Give --advertise once for each --listen, in
the same order.

A non-loopback address requires --tls-cert, and --users or --tls-client-ca. These apply
to every --listen, unless a prefix sets its protocol: PLAINTEXT://, SSL://,
SASL_PLAINTEXT:// or SASL_SSL://. Their files are reloaded when they change, and at SIGHUP.
--listen replaces the setting listeners, and is refused if it has less security.

--env reads settings from KAFKA_* variables and CLUSTER_ID, as the apache/kafka image
does: KAFKA_NUM_PARTITIONS is num.partitions. They override --config, and flags override them.

With --remote the server uploads its changes to a store once a second. With --sync
remote it acknowledges a write only when the store has it. After the loss of DIR,
--restore brings it back, and takes the store over from any other server. A topic with
remote.storage.enable=true keeps its older segments only in the store. --restore leaves
them there, and DIR then cannot be served without --remote.

A DIR that has had --remote, --users or --tls-client-ca is refused without it. To end the
backup or the access control, start once with --without-remote or --without-users.
Run "logtool init URL" once before the first start with --restore or --standby on an empty
DIR, and before you move the backup to an empty store.

With --standby, several servers share one store. One serves. The others keep their DIR current
with the clients' ports closed, and one of them takes over when the writer has stopped, its disk
has failed, or it is silent for --standby-timeout. SIGUSR1 stops it without a takeover.

With --forward the server copies its topics and groups to a Kafka cluster, as "logtool copy
--follow" does, and waits out outages. Retention keeps the records that are not forwarded
yet, up to --forward-hold in each partition.

--console serves a web console, which shows topics, records, groups and segments, and can
create topics, send records and reset groups. It has the server's certificate, users and ACLs.

--test runs a broker for a test, only on loopback. By default it takes a free port, does
not sync, keeps records of any age, and accepts any replication factor. It prints its address
as JSON, reads commands that create topics and inject faults from stdin, and stops when stdin
ends. As with --env, its users can come from JAAS settings.

The server logs to stderr. -v logs every request.`,
		Example: "  logtool serve data\n  logtool serve data --listen 127.0.0.1:19092 --set num.partitions=6\n" +
			"  logtool serve data --topic orders:3 --console 127.0.0.1:9480\n" +
			"  logtool serve data --listen :9093 --users users.json --tls-cert cert.pem --tls-key key.pem\n" +
			"  logtool serve data --remote s3://bucket/prefix --restore --sync remote\n" +
			"  logtool serve data --remote s3://bucket/prefix --sync remote --standby\n" +
			"  logtool serve --config server.properties",
		GroupID:           app.GroupBroker,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 stopped cleanly, 1 could not start, stop or ship the last records, or was taken over, 2 usage, or the store is missing or belongs to another directory, 3 a log has lost its end, or the store is damaged."),
		RunE:              func(cmd *cobra.Command, args []string) error { return s.run(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&s.listen, "listen", nil, "listen on `HOST:PORT` (default "+defaultListen+")")
	flags.StringSliceVar(&s.advertise, "advertise", nil, "advertise `HOST:PORT` to a listener's clients")
	flags.BoolVar(&s.temporary, "temporary", false, "serve without DIR, and remove all data at the stop")
	flags.StringVar(&s.config, "config", "", "read Kafka's broker settings from `FILE`")
	flags.BoolVar(&s.env, "env", false, "read broker settings from KAFKA_* variables")
	flags.StringArrayVar(&s.set, "set", nil, "a broker setting as `KEY=VALUE`; overrides --config and --env")
	flags.BoolVar(&s.ignoreUnknown, "ignore-unknown", false, "only warn about an unknown key in --set")
	app.AddEnumFlag(cmd, flags, s.sync, "sync", "", "whether acks=all waits for fsync, and for --remote")
	s.remote.add(cmd)
	s.without.add(cmd)
	s.standby.add(cmd)
	s.forward.add(cmd)
	flags.BoolVar(&s.journal, "journal", false, "share fsyncs always, or with =false never (default: under load)")
	flags.Var(&s.memory, "memory", "fit the server into this much memory (default: the container's limit)")
	flags.Var(&s.reserve, "disk-reserve", "space for settings and groups on a full disk (default 32MiB)")
	flags.BoolVar(&s.network, networkFlag, false, "allow non-loopback listeners without authentication")
	flags.BoolVar(&s.unencrypted, unencryptedFlag, false, "allow non-loopback listeners with passwords but no TLS")
	flags.StringVar(&s.users, "users", "", "read passwords and rights from `FILE`; see logtool users")
	flags.StringVar(&s.tls.Cert, "tls-cert", "", "the server's certificate and chain, a PEM `FILE`")
	flags.StringVar(&s.tls.Key, "tls-key", "", "the server's private key, a PEM `FILE`")
	flags.StringVar(&s.tls.ClientCA, "tls-client-ca", "", "require client certificates signed by a CA in `FILE`")
	flags.StringVar(&s.metrics, "metrics", "", "serve /metrics, /healthz and /readyz on `HOST:PORT`")
	flags.BoolVar(&s.openMetrics, metricsFlag, false, "allow --metrics on a non-loopback address")
	app.AddEnumFlag(cmd, flags, s.logFormat, "log-format", "", "format of the log on stderr")
	flags.StringSliceVar(&s.topicFlags, "topic", nil, "create this topic at the start, unless it exists: `NAME[:PARTITIONS]`")
	s.console.add(cmd)
	s.test.add(cmd)
	cmd.PreRunE = app.RefuseEmpty("a file", "users", "tls-cert", "tls-key", "tls-client-ca")
	s.AddForceFlag(cmd)
	s.AddReplicasFlag(cmd)
	return cmd
}

func (s *serve) run(cmd *cobra.Command, args []string) (err error) {
	if s.logFormat.Value == "json" {
		s.app.Stderr = servelog.JSONLog{To: s.app.Stderr}
	}
	if err := s.test.checkFlags(); err != nil {
		return err
	}
	if s.test.newSession {
		if err := interrupt.NewSession(); err != nil {
			return fmt.Errorf("--new-session: %w", err)
		}
	}
	hangups, release := interrupt.Hangups()
	defer release()
	s.hangups = hangups
	ctx, cancel := s.followStdin(cmd)
	defer cancel()
	if err := s.openStore(cmd); err != nil {
		return err
	}
	if err := s.checkStandby(cmd); err != nil {
		return err
	}
	if err := s.checkForwarding(cmd); err != nil {
		return err
	}
	hooks := server.Config{Dir: seglog.DirOptions{FS: vfs.Watched(nil)}, Server: server.Options{Logger: s.logger(slog.LevelInfo)}}
	watcher, err := s.startMonitor(&hooks)
	if err != nil {
		return err
	}
	defer watcher.Close()
	bindsLate := (s.remote.restore || s.standby.on) && !s.test.on
	if dir := s.dirToRestoreFirst(args); dir != "" && s.standby.on {
		err = s.fetchConfiguration(ctx, dir)
	} else if dir != "" {
		err = s.takeOver(ctx, dir)
	}
	if err != nil {
		return err
	}
	s.journalGiven = cmd.Flags().Changed("journal")
	config, err := s.configure(args)
	if err != nil {
		return err
	}
	if err := s.test.applyResume(&config); err != nil {
		return err
	}
	if err := s.checkPath(config.Path); err != nil {
		return err
	}
	if err := s.fitResources(cmd, &config); err != nil {
		return err
	}
	config.Server.Observer, config.Dir.FS = hooks.Server.Observer, hooks.Dir.FS
	sockets, err := s.bindAll(config)
	if err != nil {
		return err
	}
	defer front.CloseAll(sockets)
	if bindsLate { // the addresses are checked, and a client or a probe must not connect until the server serves
		front.CloseAll(sockets)
		sockets = nil
	}
	if err := s.checkOmitted(config); err != nil {
		return err
	}
	if err := s.checkOtherStore(ctx, config); err != nil {
		return err
	}
	if err := s.checkStoredAccess(ctx, config); err != nil {
		return err
	}
	if err := s.startConsole(cmd, config); err != nil {
		return err
	}
	defer func() { s.console.running.Close() }()
	if s.standby.on {
		s.standby.settings = s.newSettings(cmd, args, config)
		return s.serveInTurns(ctx, config, watcher)
	}
	if err := s.takeOver(ctx, config.Path); err != nil {
		return err
	}
	if err := s.protect(&config); err != nil {
		return err
	}
	if config.Path == "" {
		config.Path, err = os.MkdirTemp("", temporaryPrefix)
		if err != nil {
			return err
		}
		s.test.temporary = true
	}
	if s.test.temporary {
		defer os.RemoveAll(config.Path)
	}
	if s.test.on {
		s.skipDiskWaits(cmd, &config)
		return s.serveTest(ctx, config, sockets, watcher)
	}
	return s.serve(ctx, config, sockets, watcher)
}

// checkPath refuses a server that would remove its records unasked.
func (s *serve) checkPath(path string) error {
	switch {
	case path == "" && !s.temporary && !s.test.on:
		return app.Hint(app.UsageErrorf("no directory for the data: give DIR, or the setting log.dirs"),
			"logtool serve data, or --temporary to lose all records when the server stops")
	case path != "" && s.temporary:
		return app.UsageErrorf("--temporary cannot be combined with the directory %s", path)
	}
	return nil
}

var errTakenOver = errors.New("stopped, because another server has taken the remote store over")

// serve opens the directory and serves it until ctx ends. If sockets is nil, it binds them when it can serve.
func (s *serve) serve(ctx context.Context, config server.Config, sockets []net.Listener, watcher *monitor.Monitor) (err error) {
	ended := make(chan error, 1)
	end := func(reason error) {
		select {
		case ended <- reason:
		default:
		}
	}
	if config.Dir.Remote.Sync { // clients must not read from a server that can acknowledge nothing
		config.Dir.Events.ShippingEnded = func(error) { end(errTakenOver) }
	}
	log, began := config.Server.Logger, time.Now()
	dir, err := s.openDir(ctx, config)
	if err != nil {
		return s.blameLogDirs(err)
	}
	if s.standby.on {
		began = time.Now()
		config = s.standby.settings.current
	}
	found, afterClose := dir.Partitions(), func() {}
	defer func() {
		// After a takeover the store lacks only records that were never acknowledged.
		if closed := s.closeDir(ctx, dir); !errors.Is(err, errTakenOver) || !errors.Is(closed, seglog.ErrNotShipped) {
			err = errors.Join(err, closed)
		}
		afterClose()
	}()
	if err := s.recordStart(config); err != nil {
		return err
	}
	resumeRetention := dir.PauseRetention() // until a forwarder has its holds
	config.Server.IgnoreEarlierUsers = true // recordStart also knows of certificates and --without-users
	srv, err := server.New(dir, config.Server)
	if err != nil {
		return err
	}
	if err := s.createStartTopics(dir, srv, config); err != nil {
		return errors.Join(err, shutDown(log, srv, stopPatience))
	}
	var subject atomic.Pointer[monitor.Subject]
	subject.Store(monitor.OfServer(srv, nil))
	stopCommands := s.takeCommands(srv, config, &subject)
	f := s.newFront(dir, srv, config, watcher, &subject)
	f.Sockets, f.Failed = sockets, end
	if err := f.Open(); err != nil {
		stopCommands()
		return errors.Join(err, shutDown(log, srv, stopPatience))
	}
	resumeRetention()
	recovered := servelog.LogStart(log, dir, began, found)
	s.announce(dir.Path(), f.Sockets, config.Listeners)
	s.notifyReady()
	err = s.awaitEnd(ctx, f, ended)
	stopping := time.Now()
	afterClose = func() {
		recovered()
		logStop(log, stopping, err)
	}
	if s.standby.on && errors.Is(err, errTakenOver) { // the clients must go to the new writer at once
		f.Close()
	}
	watcher.Stopping()
	s.console.running.Stopping()
	stopCommands()
	if f.Forwarder != nil {
		f.Forwarder.Stop()
	}
	return errors.Join(err, shutDown(log, srv, stopPatience))
}

func (s *serve) newFront(dir *seglog.Dir, srv *server.Server, config server.Config, watcher *monitor.Monitor, subject *atomic.Pointer[monitor.Subject]) *front.Front {
	f := &front.Front{Dir: dir, Server: srv, Listeners: config.Listeners, Logger: config.Server.Logger}
	f.Bind = func() ([]net.Listener, error) { return s.bindAll(config) }
	f.Forward = func() (*forward.Forwarder, error) { return s.startForwarding(dir, srv, f.Logger) }
	f.Opened = func() {
		subject.Store(monitor.OfServer(srv, f.Forwarder))
		watcher.Serving(subject.Load())
		s.console.running.Serving(console.Live{Dir: dir, Server: srv, Subject: subject.Load()})
	}
	f.Closing = func() {
		watcher.Suspended(srv)
		s.console.running.Stopping()
	}
	return f
}

// bindAll binds all listeners or none.
func (s *serve) bindAll(config server.Config) (sockets []net.Listener, err error) {
	for _, l := range config.Listeners {
		socket, err := s.bind(l, config.Server)
		if err != nil {
			front.CloseAll(sockets)
			return nil, err
		}
		sockets = append(sockets, socket)
	}
	return sockets, nil
}

func (s *serve) notifyReady() {
	if err := servelog.NotifyReady(); err != nil {
		s.app.Warnf("cannot notify systemd that the server is ready: %v", err)
	}
}

// bind checks a listener's security settings and then binds its address.
func (s *serve) bind(l server.Listener, opts server.Options) (net.Listener, error) {
	tcp, err := s.checkListener(l, opts)
	if err != nil {
		return nil, err
	}
	socket, err := listenTCP(tcp)
	if err != nil && s.test.on {
		return nil, fmt.Errorf("%w; port 0 takes a free one", err)
	}
	return socket, app.Hint(err, "another address with --listen; port 0 takes a free one")
}

func (s *serve) checkListener(l server.Listener, opts server.Options) (*net.TCPAddr, error) {
	tcp, err := net.ResolveTCPAddr("tcp", l.Address)
	if err != nil {
		return nil, app.UsageErrorf("cannot listen on %q, want HOST:PORT: %v", l.Address, err)
	}
	if err := s.test.checkAddress(l.Address, tcp); err != nil {
		return nil, err
	}
	if err := l.Check(tcp, opts); err != nil {
		refused := app.UsageErrorf("cannot listen on %s: %v", l.Address, err)
		switch {
		case errors.Is(err, server.ErrNotLoopback):
			if s.env {
				return nil, app.Hint(refused, s.permit(networkFlag, networkKey)+" if you trust the whole network, or a listener on 127.0.0.1 or with SASL_SSL")
			}
			return nil, app.Hint(refused, fmt.Sprintf("--listen 127.0.0.1:%d, or --users with --tls-cert, or --%s if you trust the whole network", tcp.Port, networkFlag))
		case errors.Is(err, server.ErrUnencrypted):
			return nil, app.Hint(refused, "--tls-cert and --tls-key, or "+s.permit(unencryptedFlag, unencryptedKey))
		}
		return nil, refused
	}
	return tcp, nil
}

func listenTCP(address *net.TCPAddr) (net.Listener, error) {
	socket, err := net.ListenTCP("tcp", address)
	if err != nil {
		return nil, err
	}
	return tuning.Listener(socket), nil
}

// startMonitor returns nil without --metrics. It replaces s.metrics with the bound address.
func (s *serve) startMonitor(config *server.Config) (*monitor.Monitor, error) {
	if s.metrics == "" {
		return nil, nil
	}
	tcp, err := net.ResolveTCPAddr("tcp", s.metrics)
	if err != nil {
		return nil, app.UsageErrorf("--metrics is %q, want HOST:PORT: %v", s.metrics, err)
	}
	if !tcp.IP.IsLoopback() && !s.openMetrics {
		return nil, app.Hint(app.UsageErrorf("--metrics %s would expose topic and group names to the network", s.metrics),
			fmt.Sprintf("--metrics 127.0.0.1:%d, or --%s", tcp.Port, metricsFlag))
	}
	socket, err := net.ListenTCP("tcp", tcp)
	if err != nil {
		return nil, app.Hint(err, "another address with --metrics; port 0 takes a free one")
	}
	s.metrics = socket.Addr().String()
	return monitor.Start(socket, config, &s.standby.shown), nil
}

// announce prints a line for each listener. Clients can connect from then on.
func (s *serve) announce(path string, sockets []net.Listener, listeners []server.Listener) {
	if s.test.on {
		s.announceTest(path, listeners)
		return
	}
	out := s.app.Out
	for i, socket := range sockets {
		where, protocol := socket.Addr().String(), listeners[i].Protocol()
		if protocol != "PLAINTEXT" {
			where += " with " + protocol
		}
		switch advertised := listeners[i].Advertise; {
		case out.JSON():
			line := map[string]string{"dir": path, "listen": socket.Addr().String(), "advertise": advertised, "protocol": protocol, "metrics": s.metrics}
			if s.remote.store != nil {
				line["remote"] = s.remote.store.String()
			}
			if url := s.console.url(); url != "" {
				line["console"] = url
			}
			json.NewEncoder(out).Encode(line)
		case advertised != "":
			fmt.Fprintf(out, "serving %s on %s, advertised as %s\n", app.VisibleLines(path), where, advertised)
		default:
			fmt.Fprintf(out, "serving %s on %s\n", app.VisibleLines(path), where)
		}
	}
	if store := s.remote.store; store != nil && !out.JSON() {
		when := "every " + max(s.remote.interval, s.remote.minInterval).String()
		if s.sync.Value == "remote" {
			when = "before each acknowledgement"
		}
		fmt.Fprintf(out, "shipping to %s %s\n", app.VisibleLines(store.String()), when)
	}
	if s.forward.url != "" && !out.JSON() {
		fmt.Fprintf(out, "forwarding to %s\n", s.forward.url)
	}
	if !out.JSON() {
		s.announcePages()
	}
	out.Flush()
	if listeners[0].Protocol() != "PLAINTEXT" {
		return
	}
	first := *sockets[0].Addr().(*net.TCPAddr)
	if first.IP.IsUnspecified() {
		first.IP = net.IPv4(127, 0, 0, 1)
	}
	s.app.Suggest(fmt.Sprintf("echo hello | logtool append kafka://%s/greetings --create && logtool cat kafka://%[1]s/greetings", &first))
}

func (s *serve) announcePages() {
	if s.metrics != "" {
		fmt.Fprintf(s.app.Out, "metrics on http://%s/metrics\n", s.metrics)
	}
	if url := s.console.url(); url != "" {
		fmt.Fprintf(s.app.Out, "console on %s\n", url)
	}
}
