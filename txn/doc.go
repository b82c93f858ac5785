// Package txn hands out the producer ids of a seglog.Dir.
package txn

// Topic is the name of the topic that holds the state of transactions.
const Topic = "__transaction_state"
