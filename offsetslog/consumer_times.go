package offsetslog

import "time"

// ConsumerTimes are the times of one group of the consumer protocol (KIP-848).
type ConsumerTimes struct {
	// SessionTimeout is consumer.session.timeout.ms. 0 means Options.ConsumerSessionTimeout.
	SessionTimeout time.Duration
	// HeartbeatInterval is consumer.heartbeat.interval.ms. 0 means Options.ConsumerHeartbeatInterval,
	// but at most a third of a SessionTimeout that is set. An interval that is not shorter than the
	// session counts as 0.
	HeartbeatInterval time.Duration
}

// TimesWith returns the times in effect for a group that sets own. Call it on the result of
// Store.Options, which has the defaults filled in.
func (o Options) TimesWith(own ConsumerTimes) ConsumerTimes {
	times := ConsumerTimes{o.ConsumerSessionTimeout, o.ConsumerHeartbeatInterval}
	if own.SessionTimeout > 0 {
		times.SessionTimeout = min(own.SessionTimeout, maxTimeout)
		times.HeartbeatInterval = min(times.HeartbeatInterval, max(times.SessionTimeout/3, time.Millisecond))
	}
	if own.HeartbeatInterval > 0 && own.HeartbeatInterval < times.SessionTimeout {
		times.HeartbeatInterval = own.HeartbeatInterval
	}
	return times
}

func (s *Store) timesOf(group string) ConsumerTimes {
	var own ConsumerTimes
	if s.opts.GroupTimes != nil {
		own = s.opts.GroupTimes(group)
	} else if later := s.groupTimes.Load(); later != nil {
		own = (*later)(group)
	}
	return s.opts.TimesWith(own)
}

// SetGroupTimes stands in for an Options.GroupTimes that is nil.
func (s storeHooks) SetGroupTimes(times func(group string) ConsumerTimes) { s.groupTimes.Store(&times) }
