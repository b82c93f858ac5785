// Command follower replicates a log over a socket. The leader reads lines of "KEY VALUE" and "erase KEY", and answers
// when its follower has the result.
//
//	go run ./examples/follower lead 127.0.0.1:7070
//	go run ./examples/follower follow 127.0.0.1:7070
//
// The roles are fixed. To elect a leader, use hashicorp/raft or Kafka.
package main

import (
	"context"
	"log"
	"os"

	"github.com/seglog/seglog"
)

var replicated = seglog.Options{Replicated: true, ManualEpochs: true}

// Request says what the follower has on its disk.
type Request struct {
	Position   int64
	Revision   string // of the leader's log at that position
	LastChange int64  // likewise
	Incomplete bool   // the follower has lost some of its records since
}

// Answer has the batches from an offset on.
type Answer struct {
	StartOver bool // the follower must discard its records, and continue at From
	From      int64
	Batches   []byte
	Next      Request // once the follower has stored the batches
	// Start and HighWatermark are those of the leader.
	Start, HighWatermark int64
}

func main() {
	roles := map[string]func(context.Context, string) error{"lead": lead, "follow": follow}
	if len(os.Args) != 3 || roles[os.Args[1]] == nil {
		log.Fatal("usage: follower lead|follow ADDRESS")
	}
	if err := roles[os.Args[1]](context.Background(), os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
