package properties

import (
	"math"
	"slices"
	"strings"
)

// Limits of the server's options.
const (
	MaxPartitions    = 10_000 // per topic
	MaxInFlight      = 10_000
	MaxRequestMemory = 1 << 50
	// MaxFetchBytes keeps a whole response within its 31-bit size field.
	MaxFetchBytes = 1 << 30
)

// serverRows are the broker settings that only a server accepts.
func serverRows() []*Setting {
	rows := slices.Concat(nodeRows(), coordinatorRows(), shareRows(), limitRows(), securityRows())
	for _, s := range rows {
		s.OfServer = true
	}
	return rows
}

func nodeRows() []*Setting {
	return []*Setting{
		{Name: "broker.id", Type: Int, Default: "1", Server: "NodeID",
			Store: func(n int64) int64 {
				if n < 0 { // Kafka's "not set"
					return 0
				}
				return zeroAs(Zero)(n)
			},
			Doc: "Applies unless node.id is set."},
		{Name: "node.id", Type: Int, Default: "1", In: ints(0), Server: "NodeID", Store: zeroAs(Zero),
			Doc: "The id of the broker. The id in a broker's meta.properties replaces it."},
		{Name: "cluster.id", Type: String, Default: Null, Server: "ClusterID", Origin: Seglog,
			Doc: "The id of the cluster, which Kafka takes from kafka-storage format. A new directory stores it, and a directory with another id is refused. By default a new directory gets a random id."},
		{Name: "seglog.accept.any.replication.factor", Type: Boolean, Default: "false", Server: "AcceptAnyReplicationFactor", Origin: Seglog,
			Doc: "Accepts topics that ask for several replicas, and keeps one copy of them. It is meant for tests and development."},
		{Name: "metadata.log.dir", Type: String, Default: Null, Dir: "MetadataDir",
			Doc: "Where a broker's __cluster_metadata-0 is, if not in the log directory."},
		{Name: "listeners", Type: List, Default: "PLAINTEXT://127.0.0.1:9092", Dynamic: true,
			Doc: "Where the server listens, as NAME://host:port."},
		{Name: "advertised.listeners", Type: List, Default: Null,
			Doc: "Where each listener sends its clients. By default that is the address on which the connection arrived."},
		{Name: "listener.security.protocol.map", Type: String, Default: "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Dynamic: true,
			Doc: "The protocol of each listener. A listener that is not listed uses PLAINTEXT, and is refused if its name suggests SASL or TLS."},
		{Name: "controller.listener.names", Type: List, Default: Null,
			Doc: "Listeners that the server does not open."},
		{Name: "delete.topic.enable", Type: Boolean, Default: "true", Server: "!NoDeleteTopics",
			Doc: "Whether clients can delete topics."},
		{Name: "seglog.fetch.check.crcs", Type: Boolean, Default: "true", Server: "!NoFetchChecksums", Origin: Seglog,
			Doc: "Whether fetches and share fetches verify the checksums of local batches."},
		{Name: "remote.log.storage.system.enable", Type: Boolean, Default: "false",
			Doc: "Reports whether the server has a remote store. Only --remote turns it on."},
		{Name: "remote.fetch.max.wait.ms", Type: Int, Default: "500", In: ints(1), Server: "RemoteFetchWait", Dynamic: true,
			Doc: "How long a fetch without any records waits for the remote store, if its own limit is shorter."},
		{Name: "remote.list.offsets.request.timeout.ms", Type: Long, Default: "30000", In: longs(1), Server: "RemoteListTimeout", Dynamic: true,
			Doc: "How long a look-up by time waits for the remote store, unless the request has a timeout."},

		{Name: "default.replication.factor", Type: Int, Default: "1", Inert: inertReplication},
		{Name: "offsets.topic.replication.factor", Type: Short, Default: "1", Inert: inertReplication},
		{Name: "transaction.state.log.replication.factor", Type: Short, Default: "1", Inert: inertReplication},
		{Name: "transaction.state.log.min.isr", Type: Int, Default: "1", Inert: inertReplication},
	}
}

func coordinatorRows() []*Setting {
	return []*Setting{
		{Name: "offsets.topic.num.partitions", Type: Int, Default: "50", In: ints(1), Server: "Groups.Partitions", Store: within(1, MaxPartitions),
			Doc: "Partitions of __consumer_offsets in a new directory, up to 10,000."},
		{Name: "offsets.retention.minutes", Type: Int, Default: "10080", Unit: minute, In: ints(1), Server: "Groups.Retention", Negative: maxInt,
			Doc: "How long the committed offsets of an empty group are retained. Unless you set it, they are also retained as long as the records are."},
		{Name: "offsets.retention.check.interval.ms", Type: Long, Default: "600000", In: longs(1), Server: "Groups.RetentionCheckInterval", Negative: maxLong,
			Doc: "Time between searches for expired commits."},
		{Name: "offset.metadata.max.bytes", Type: Int, Default: "4096", Server: "Groups.MaxMetadata",
			Store: func(n int64) int64 { return zeroAs(Zero)(min(n, math.MaxInt16)) },
			Doc:   "Longest metadata of a commit, up to 32,767."},
		{Name: "group.initial.rebalance.delay.ms", Type: Int, Default: "0", Server: "Groups.InitialRebalanceDelay", Store: atLeast(0),
			Doc: "How long an empty group waits for more members. Kafka's default is 3 seconds."},
		{Name: "group.min.session.timeout.ms", Type: Int, Default: "6000", Server: "Groups.MinSessionTimeout", Store: zeroAs(1),
			Doc: "Shortest session that a member of a classic group can ask for."},
		{Name: "group.max.session.timeout.ms", Type: Int, Default: "1800000", Server: "Groups.MaxSessionTimeout", Store: zeroAs(1),
			Doc: "Longest session that a member of a classic group can ask for."},
		{Name: "group.consumer.session.timeout.ms", Type: Int, Default: "45000", In: ints(2), Server: "Groups.ConsumerSessionTimeout",
			Doc: "Time after which a silent member of the consumer protocol is removed."},
		{Name: "group.consumer.heartbeat.interval.ms", Type: Int, Default: "5000", In: ints(1), Server: "Groups.ConsumerHeartbeatInterval",
			Doc: "Time within which a member of the consumer protocol learns of a change. The default is at most a third of the session."},

		{Name: "transaction.state.log.num.partitions", Type: Int, Default: "50", In: ints(1), Server: "Transactions.Partitions", Store: within(1, MaxPartitions),
			Doc: "Partitions of __transaction_state in a new directory, up to 10,000."},
		{Name: "transactional.id.expiration.ms", Type: Int, Default: "604800000", In: ints(1), Server: "Transactions.IDExpiration", Negative: maxInt,
			Doc: "Time after which an idle transactional id is forgotten."},
		{Name: "transaction.abort.timed.out.transaction.cleanup.interval.ms", Type: Int, Default: "1000", In: ints(1), Server: "Transactions.CheckInterval", Negative: maxInt,
			Doc: "Time between searches for transactions past their timeout. Kafka's default is 10 seconds."},
	}
}

func limitRows() []*Setting {
	return []*Setting{
		{Name: "max.connections", Type: Int, Default: "10000", In: ints(0), Server: "Limits.Connections", Store: zeroAs(Zero), Dynamic: true,
			Doc: "Most connections. The default is at most half of the limit of open files."},
		{Name: "max.connections.per.ip", Type: Int, Default: "1000", In: ints(0), Server: "Limits.ConnectionsPerAddress", Store: zeroAs(Zero), Dynamic: true,
			Doc: "Most connections of one address. Loopback is exempt unless you set it."},
		{Name: "max.connections.per.ip.overrides", Type: String, Dynamic: true,
			Doc: "Other limits for single addresses or host names, as host:100,10.0.0.1:200."},
		{Name: "connections.max.idle.ms", Type: Long, Default: "600000", Server: "IdleTimeout",
			Store: func(n int64) int64 {
				if n < 0 {
					return math.MaxInt64
				}
				return n
			},
			Doc: "Time that a client has to send its next request. A negative value means no limit, and 0 the default."},
		{Name: "socket.request.max.bytes", Type: Int, Default: "104857600", In: ints(1), Server: "MaxRequestBytes",
			Doc: "Largest request."},
		{Name: "fetch.max.bytes", Type: Int, Default: "57671680", In: ints(1), Server: "MaxFetchBytes", Store: within(1, MaxFetchBytes),
			Doc: "Most bytes of records in a response, up to 1 GiB."},
		{Name: "queued.max.request.bytes", Type: Long, Default: "268435456", Server: "Limits.RequestMemory",
			Store: func(n int64) int64 { return zeroAs(MaxRequestMemory)(min(n, MaxRequestMemory)) },
			Doc:   "Memory for all requests and responses. 0 or less means no limit, which is Kafka's default."},
		{Name: "group.max.size", Type: Int, Default: "1000", In: ints(1), Server: "Groups.MaxGroupSize",
			Doc: "Most members of a group."},

		{Name: "seglog.login.timeout.ms", Type: Int, Default: "10000", In: ints(1), Server: "Limits.LoginTimeout", Origin: Seglog,
			Doc: "Time for the TLS handshake and the login."},
		{Name: "seglog.transfer.timeout.ms", Type: Int, Default: "60000", In: ints(1), Server: "Limits.TransferTimeout", Origin: Seglog,
			Doc: "Time to send the body of a request, or to read a response."},
		{Name: "seglog.max.in.flight", Type: Int, Default: "64", In: Range{1, MaxInFlight}, Server: "Limits.InFlight", Origin: Seglog,
			Doc: "Most produce requests of a connection that wait for the disk."},
		{Name: "seglog.max.topics", Type: Int, Default: "10000", In: ints(1), Server: "Limits.Topics", Origin: Seglog,
			Doc: "Most topics, without the internal ones."},
		{Name: "seglog.max.partitions", Type: Int, Default: "20000", In: ints(1), Server: "Limits.Partitions", Origin: Seglog,
			Doc: "Most partitions, without those of internal topics."},
		{Name: "seglog.max.producers", Type: Int, Default: "100000", In: ints(1), Server: "Limits.Producers", Origin: Seglog,
			Doc: "Most idempotent producers that a partition remembers."},
		{Name: "seglog.max.groups", Type: Int, Default: "10000", In: ints(1), Server: "Groups.MaxGroups", Origin: Seglog,
			Doc: "Most groups, of all types."},
		{Name: "seglog.max.transactional.ids", Type: Int, Default: "100000", In: ints(1), Server: "Transactions.MaxIDs", Origin: Seglog,
			Doc: "Most transactional ids. A new one evicts the longest-idle id without an open transaction."},
	}
}

func securityRows() []*Setting {
	return []*Setting{
		{Name: "seglog.users.file", Type: String, Default: Null, Origin: Seglog,
			Doc: "The file of passwords, ACLs and quotas, as --users."},
		{Name: "seglog.allow.unauthenticated.network", Type: Boolean, Default: "false", Server: "AllowUnauthenticatedNetwork", Origin: Seglog,
			Doc: "Allows any listener beyond loopback, as --allow-unauthenticated-network."},
		{Name: "seglog.allow.unencrypted.network", Type: Boolean, Default: "false", Server: "AllowUnencryptedNetwork", Origin: Seglog,
			Doc: "Allows a listener beyond loopback with passwords but no TLS, as --allow-unencrypted-network."},
		{Name: "authorizer.class.name", Type: String,
			check: oneOf("", "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"),
			Doc:   "Except with --env or --test, Kafka's own authorizer needs seglog.users.file, which turns on ACLs in any case."},
		{Name: "principal.builder.class", Type: Class, Default: principalBuilder, check: oneOf(principalBuilder), Dynamic: true,
			Doc: "Another class would produce principal names that do not match the ACLs."},
		{Name: "super.users", Type: String, Default: Null, Origin: Internal,
			Doc: "More admins, as User:a;User:b. Commas do not separate them."},
		{Name: "allow.everyone.if.no.acl.found", Type: Boolean, Default: "false", check: anything, Server: "Security.AllowIfNoACL", Origin: Internal,
			Doc: "Allows access to every resource that has no ACL, including the cluster."},
		{Name: "sasl.enabled.mechanisms", Type: List, Default: "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN", Dynamic: true,
			Doc: "The SASL mechanisms. Only these three are supported. With a users file, at least one is required."},
		{Name: "connections.max.reauth.ms", Type: Long, Default: "0", Server: "Security.Reauthenticate", Store: atLeast(0),
			Doc: "Time within which clients must log in again, on the same connection (KIP-368). 0 means never."},

		{Name: "ssl.keystore.location", Type: String, Default: Null, Dynamic: true,
			Doc: "The server's certificate and chain, as --tls-cert. The file can also hold the key."},
		{Name: "seglog.ssl.key.location", Type: String, Default: Null, Origin: Seglog,
			Doc: "The server's private key, as --tls-key."},
		{Name: "ssl.truststore.location", Type: String, Default: Null, Dynamic: true,
			Doc: "The CAs for client certificates, as --tls-client-ca."},
		{Name: "ssl.client.auth", Type: String, Default: "none", check: oneOf("required", "requested", "none"), Dynamic: true,
			Doc: "Whether clients must show a certificate. requested also admits clients without one. Unlike in Kafka, it applies to SASL_SSL too."},
		{Name: "ssl.keystore.type", Type: String, Default: "PEM", Dynamic: true,
			Doc: "A listener with TLS needs PEM."},
		{Name: "ssl.truststore.type", Type: String, Default: "PEM", Dynamic: true,
			Doc: "A listener that asks for client certificates needs PEM."},
		{Name: "ssl.principal.mapping.rules", Type: String, Default: "DEFAULT",
			Doc: "A listener that asks for client certificates needs DEFAULT."},
	}
}

const principalBuilder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"

// oneOf returns a check function that accepts any of the choices, ignoring case.
func oneOf(choices ...string) func(string) (string, bool) {
	return func(value string) (string, bool) {
		want := strings.TrimPrefix(strings.Join(choices, " or "), " or ")
		return want, slices.ContainsFunc(choices, func(c string) bool { return strings.EqualFold(c, value) })
	}
}
