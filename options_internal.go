package seglog

import "github.com/seglog/seglog/internal/brokermeta"

// forTopic adjusts o if topic is one of Kafka's internal topics, so that the default CleanupDelete
// does not delete the state stored there. Any other policy was chosen by the application, and is
// kept. An internal topic is never tiered.
func (o Options) forTopic(topic string) Options {
	o.Tiered = o.Tiered && !brokermeta.IsInternal(topic)
	switch {
	case o.CleanupPolicy != CleanupDelete || !brokermeta.IsInternal(topic):
	case topic == brokermeta.OffsetsTopic || topic == brokermeta.TransactionsTopic:
		o.CleanupPolicy = CleanupCompact
	default: // Kafka trims the other internal topics by offset, not by time or size
		o.RetentionTime, o.RetentionBytes, o.retentionUnset = Forever, -1, false
	}
	return o
}
