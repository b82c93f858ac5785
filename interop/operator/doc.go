// Package operator tries seglog and logtool on the directories of a real Kafka, and
// starts that Kafka over the result. Run as root, the brokers get a user of their own.
//
// SEGLOG_TESTS=long adds the slow cases.
package operator
