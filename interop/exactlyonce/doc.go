// Package exactlyonce tests transactions with real processes: seglog's Go API and server,
// Kafka's clients and tools, and a Kafka broker.
package exactlyonce
