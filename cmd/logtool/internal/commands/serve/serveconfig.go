package serve

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/javaprops"
	"github.com/seglog/seglog/cmd/logtool/internal/listeners"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/servelog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// configure builds the server's configuration. Flags override variables, which override the --config file.
func (s *serve) configure(args []string) (server.Config, error) {
	props, err := s.properties()
	if err != nil {
		return server.Config{}, err
	}
	if len(args) > 0 {
		if args[0] == "" {
			return server.Config{}, app.UsageErrorf("DIR is an empty string, want a directory")
		}
		for _, key := range []string{"log.dirs", "log.dir"} {
			if props[key] != args[0] {
				s.variables.drop(key)
			}
			delete(props, key)
		}
	}
	given := maps.Clone(props)
	_, s.policyGiven = props["log.cleanup.policy"]
	if len(s.listen) > 0 {
		for _, key := range []string{"listeners", "advertised.listeners"} {
			s.variables.drop(key)
			delete(props, key)
		}
	}
	s.test.addDefaults(props)
	s.mentionVariables()
	users, err := s.usersFromJAAS(props)
	if err != nil {
		return server.Config{}, err
	}
	config, err := server.ConfigWithUsers(props, users)
	if err != nil {
		return config, s.blameVariables(app.UsageErrorf("%v", err))
	}
	ignored := s.reportVariables(config.Ignored)
	if err := s.reportIgnored(ignored); err != nil {
		return config, err
	}
	if len(args) > 0 {
		config.Path = args[0]
	}
	config.Dir.Served, config.Dir.AutoJournal = true, !s.journalGiven
	config.Dir.Journal = s.journal
	if s.sync.Value == "never" {
		if s.journal {
			return config, app.UsageErrorf("--journal cannot be combined with --sync never: it only speeds up fsync")
		}
		config.Server.Sync = seglog.SyncNever
	}
	if err := s.configureRemote(&config); err != nil {
		return config, err
	}
	const hasStore = "remote.log.storage.system.enable"
	if value := strings.TrimSpace(props[hasStore]); value != "" && strings.EqualFold(value, "true") != (s.remote.store != nil) {
		s.app.Warnf("%s=%s has no effect: --remote URL gives the server its remote store", hasStore, value)
	}
	config.Server.AllowUnauthenticatedNetwork = config.Server.AllowUnauthenticatedNetwork || s.network
	config.Server.AllowUnencryptedNetwork = config.Server.AllowUnencryptedNetwork || s.unencrypted
	config.Server.Logger, config.Dir.Logger = s.logger(slog.LevelInfo), s.dirLogger()
	config.Listeners, err = s.listeners(config, users)
	if err != nil {
		return config, err
	}
	if err := s.checkSecurity(given, s.listen, ignored, config.Listeners); err != nil {
		return config, err
	}
	return config, s.checkLogins(users, config.Listeners)
}

func (s *serve) properties() (map[string]string, error) {
	props := map[string]string{}
	if s.config != "" {
		text, err := os.ReadFile(s.config)
		if err != nil {
			return nil, err
		}
		s.configText = text
		if props, err = javaprops.Parse(text); err != nil {
			return nil, app.UsageErrorf("%s: %v", s.config, err)
		}
	}
	if err := s.addVariables(props); err != nil {
		return nil, err
	}
	for _, setting := range s.set {
		key, value, ok := strings.Cut(setting, "=")
		if !ok {
			return nil, app.UsageErrorf("--set %q, want KEY=VALUE", setting)
		}
		props[key] = value
		s.variables.drop(key)
	}
	for key, path := range map[string]string{
		"seglog.users.file": s.users, "ssl.keystore.location": s.tls.Cert, "seglog.ssl.key.location": s.tls.Key, "ssl.truststore.location": s.tls.ClientCA,
	} {
		if path != "" {
			props[key] = path
			s.variables.drop(key)
		}
	}
	if s.tls.ClientCA != "" && props["ssl.client.auth"] != "requested" {
		props["ssl.client.auth"] = "required"
	}
	return props, nil
}

// reportIgnored rejects an unknown key in --set, unless --ignore-unknown is given. For --config it only
// warns, because a Kafka broker's file has many keys that do not apply.
func (s *serve) reportIgnored(ignored []seglog.UnknownPropertyError) error {
	var keys []string
	for _, e := range ignored {
		switch isSet := s.isSet(e.Key); {
		case isSet && (s.ignoreUnknown || properties.OfBrokers().Get(e.Key) != nil || s.test.on && listeners.IsLoginKey(e.Key)):
			text := app.Escaped(e.Key) + " has no effect here"
			if len(e.Near) > 0 && hasEffect(e.Near[0]) {
				text += " (did you mean " + e.Near[0] + "?)"
			}
			s.warnOfSetting(text)
		case isSet && s.test.on:
			return app.UsageErrorf("%v", &e)
		case isSet:
			return app.UsageErrorf("--set: %v", &e)
		case len(e.Near) > 0:
			s.app.Warnf("%s: ignoring %v", s.config, &e)
		default:
			keys = append(keys, e.Key)
		}
	}
	if len(keys) > 0 {
		s.app.Warnf("%s: these settings have no effect here: %s", s.config, strings.Join(keys, ", "))
	}
	return nil
}

// checkSecurity refuses security settings that --listen, --ignore-unknown or --test would leave without effect.
func (s *serve) checkSecurity(props map[string]string, flags []string, ignored []seglog.UnknownPropertyError, all []server.Listener) error {
	var unused error
	if s.test.on {
		unused = listeners.CheckUnused(props, all)
	} else { // a Kafka broker's file only gets warnings
		ignored = slices.DeleteFunc(slices.Clone(ignored), func(e seglog.UnknownPropertyError) bool { return !s.isSet(e.Key) })
	}
	return cmp.Or(listeners.CheckReplaced(props, flags, all), listeners.CheckIgnored(props, ignored, all), unused)
}

func (s *serve) isSet(key string) bool {
	return slices.ContainsFunc(s.set, func(setting string) bool { return strings.HasPrefix(setting, key+"=") })
}

// warnOfSetting also keeps the warning for the first line of --test. A test's author has typed no flag.
func (s *serve) warnOfSetting(text string) {
	s.test.warnings = append(s.test.warnings, text)
	if !s.test.on {
		text = "--set: " + text
	}
	s.app.Warnf("%s", text)
}

// listeners returns those of the settings and of the flags. inMemory is the result of usersFromJAAS.
func (s *serve) listeners(config server.Config, inMemory *access.Store) ([]server.Listener, error) {
	if inMemory != nil && !hasPasswords(inMemory) {
		config.Server.Security.Users = nil // an authorizer alone does not make SASL the default
	}
	all := config.Listeners
	for i, l := range all {
		// Kafka's sample file says PLAINTEXT://:9092. In a container nobody could reach loopback, so
		// with --env the server refuses to start instead.
		switch {
		case !strings.HasPrefix(l.Address, ":") || config.Server.AllowUnauthenticatedNetwork || s.env:
		case s.test.on:
			all[i].Address = "127.0.0.1" + l.Address
		case l.Protocol() == "PLAINTEXT":
			all[i].Address = "127.0.0.1" + l.Address
			s.app.Warnf("listening on %s only; --%s opens %s to the network", all[i].Address, networkFlag, l.Address)
		}
	}
	addresses := s.listen
	if len(all)+len(addresses) == 0 {
		addresses = []string{defaultListen}
		if s.test.on {
			addresses = []string{testListen}
		}
	}
	for _, address := range addresses {
		l, err := config.Listener(address)
		if err != nil {
			return nil, app.UsageErrorf("cannot listen on %s: %v", address, err)
		}
		all = append(all, l)
	}
	s.test.applyPort(all)
	if len(s.advertise) > 0 && len(s.advertise) != len(all) {
		return nil, app.UsageErrorf("pass one --advertise for each listener: got %d for %d", len(s.advertise), len(all))
	}
	for i, address := range s.advertise {
		all[i].Advertise = strings.TrimPrefix(address, all[i].Protocol()+"://")
	}
	if s.tls != (server.TLSFiles{}) && !slices.ContainsFunc(all, func(l server.Listener) bool { return l.TLSFiles.Cert != "" }) {
		return nil, app.UsageErrorf("the --tls flags need a listener with SSL or SASL_SSL")
	}
	return all, nil
}

func (s *serve) logger(level slog.Level) *slog.Logger {
	switch {
	case s.app.Verbose:
		level = slog.LevelDebug
	case s.app.Quiet:
		level = slog.LevelError
	}
	if log, ok := s.app.Stderr.(servelog.JSONLog); ok {
		return log.Logger(level)
	}
	return slog.New(slog.NewTextHandler(s.app.Stderr, &slog.HandlerOptions{Level: level}))
}

// dirLogger returns the logger of the directory. Without -v it has the warnings and the deletions of segments, but not the
// lines of each partition's open and compaction.
func (s *serve) dirLogger() *slog.Logger {
	if s.app.Verbose {
		return s.logger(slog.LevelDebug)
	}
	return slog.New(servelog.OnlyDeletions{Handler: s.logger(slog.LevelInfo).Handler()})
}

// protect runs the safety checks on an existing directory, before the server changes anything in it.
func (s *serve) protect(config *server.Config) error {
	if err := s.checkOmitted(*config); err != nil { // the directory may have just come from the store
		return err
	}
	metadataDir := config.Dir.MetadataDir
	config.Dir.MetadataDir = ""
	home := logdir.At(s.app, config.Path)
	if config.Path == "" || home == nil {
		return nil
	}
	if home.BelongsToBroker() { // only Kafka writes to metadata.log.dir
		s.app.Broker.MetadataDir = cmp.Or(s.app.Broker.MetadataDir, metadataDir)
	}
	if err := home.Open(); err != nil {
		return err
	}
	if !home.BelongsToBroker() {
		s.keepProgramsRecords(home, &config.Dir.Log)
		return nil
	}
	config.Dir.MetadataDir = home.MetadataDir()
	var logs []logdir.Target
	for _, p := range home.Partitions {
		logs = append(logs, home.Target(p))
	}
	return cmp.Or(s.Allow(logs, s.CheckReplicas, s.CheckEnd), s.checkWhole(home))
}

// keepProgramsRecords disables the default retention if an embedding program created a topic: that
// program sets retention in its code, possibly to forever. If the program compacts by default, so does the
// server, which would otherwise accept records without keys. Only topics created by a server have topic
// ids. The list of partitions has the id of one that has lost its files.
func (s *serve) keepProgramsRecords(home *logdir.Dir, defaults *seglog.Options) {
	list, _ := partitionlist.Read(s.app.FS, home.Path) // the start reports the error
	policy := home.DefaultPolicy()
	for _, p := range home.Partitions {
		listed := list.Get(home.Target(p).Name())
		servers := home.Logs.Incarnation(p.Topic, p.Partition).TopicID != [16]byte{} ||
			listed.TopicID != [16]byte{} && !listed.WasDeleted()
		if servers || brokermeta.IsInternal(p.Topic) {
			continue
		}
		if policy.Compacts() && defaults.CleanupPolicy != policy && !s.policyGiven && !defaults.Tiered {
			defaults.CleanupPolicy = policy
			s.app.Warnf("another program created the topic %s, so its default log.cleanup.policy=%s applies", p.Topic, policy)
		}
		if defaults.RetentionTime == 0 {
			defaults.RetentionTime = -1
			s.app.Warnf("another program created the topic %s, so records do not expire by default; see --set log.retention.hours=168", p.Topic)
		}
	}
}

// checkWhole refuses a topic that has partitions on other disks or brokers: clients would see too few
// partitions and send keys to the wrong ones. A topic may be entirely absent, unless it is internal and
// a coordinator would create it again.
func (s *serve) checkWhole(home *logdir.Dir) error {
	cluster, _ := home.Cluster()
	if cluster == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(cluster.Topics)) {
		topic, needed := cluster.Topics[name], brokermeta.IsInternal(name)
		var missing []int32
		for n := range topic.Partitions {
			found := home.Logs.Incarnation(name, n)
			if needed = needed || found.TopicID == topic.ID; found.Serial == 0 {
				missing = append(missing, n)
			}
		}
		if !needed || len(missing) == 0 {
			continue
		}
		t := home.Target(layout.Dir{Topic: name, Partition: slices.Min(missing)})
		if err := s.UnlessForced(t, fmt.Sprintf("%s is not in %s: move all partitions of the topic there", t.Name(), home.Path)); err != nil {
			return err
		}
	}
	return nil
}
