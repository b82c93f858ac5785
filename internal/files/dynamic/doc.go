// Package dynamic keeps the settings of groups and the levels of features, which clients change while
// the server runs. It stores them in the file seglog.settings.
//
// # The file seglog.settings
//
// The file lies in the log directory. The server writes it when a client first changes a group's settings or
// a feature. It is JSON at version 1, has less than 4 MiB, and is replaced atomically.
//
//	{"version": 1, "groups": {"billing": {"consumer.session.timeout.ms": "60000"}},
//	 "features": {"transaction.version": 1}, "feature_changes": 1}
//
// Each key but the version is optional:
//
//	groups           The settings of each group that has any, under Kafka's names. An entry, even an
//	                 empty one, replaces the group's settings in a broker's metadata.
//	features         The levels that clients have set. Any other feature has its highest level.
//	feature_changes  How often the levels have changed. The epoch of the features in ApiVersions is one
//	                 more.
//
// docs/reference/format/directory-layout.md#a-lost-or-damaged-settings-file says what happens if the file is
// lost or damaged.
package dynamic
