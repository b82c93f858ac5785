package seglog

import "github.com/seglog/seglog/internal/brokermeta"

// forTopic keeps the default policy from deleting the state in Kafka's internal topics. Any
// other policy is the program's choice.
func (o Options) forTopic(topic string) Options {
	switch {
	case o.CleanupPolicy != CleanupDelete || !brokermeta.IsInternal(topic):
	case topic == brokermeta.OffsetsTopic || topic == brokermeta.TransactionsTopic:
		o.CleanupPolicy = CleanupCompact
	default: // Kafka trims these by offset
		o.RetentionTime, o.RetentionBytes, o.retentionUnset = Forever, -1, false
	}
	return o
}
