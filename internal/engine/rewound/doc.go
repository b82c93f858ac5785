// Package rewound owns what is known about the records that a log has lost or truncated.
//
// A [Ledger] stores rewinds until the coordinators have acted on them. No other package changes seglog.rewound or
// the epoch floor. A [Tracker] tells the consumers in this process.
package rewound
