package rewound

import "github.com/seglog/seglog/internal/files/tailcheck"

// These types decide whether the end of a log needs a rewind. segment.File, which has no rewinds, uses the same rule.
type (
	// Tail is what follows the last valid batch of a log.
	Tail = tailcheck.Tail
	// Synced is what a log has recorded about its durable records.
	Synced = tailcheck.Synced
)
