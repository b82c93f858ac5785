package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
)

func try[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// mailroom makes a directory with one job, in a new directory home.
func mailroom() (home string, node *embedded.Node, remove func()) {
	home = try(os.MkdirTemp("", "example"))
	node = try(embedded.Open(filepath.Join(home, "data")))
	try(try(node.Dir().EnsurePartition("jobs", 0)).Append([]seglog.Record{{Value: []byte("hello")}}, nil))
	return home, node, func() { try(0, errors.Join(node.Close(), os.RemoveAll(home))) }
}

func ExampleQueue() {
	_, node, remove := mailroom()
	defer remove()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	send := func(_ context.Context, mail []byte) error {
		defer stop()
		_, err := fmt.Printf("sent %s\n", mail)
		return err
	}

	queue := consumer.Queue{
		Topic: "jobs", Group: "mailer", Workers: 4,
		Delays: []time.Duration{time.Second, time.Minute, time.Hour}, // three retries
	}
	err := queue.Run(ctx, node.Dir(), node.Groups(), func(ctx context.Context, job consumer.Job) error {
		return send(ctx, job.Value)
	})
	fmt.Println(err)
	// Output:
	// sent hello
	// <nil>
}

// A second process reads the writer's files, and commits to a directory of its own.
func Example_anotherProcess() {
	home, _, remove := mailroom()
	defer remove()
	writersPath, ownPath := filepath.Join(home, "data"), filepath.Join(home, "reports")

	// try panics on an error.
	source := try(seglog.OpenDir(writersPath, seglog.DirOptions{ReadOnly: true}))
	own := try(embedded.Open(ownPath))
	c := try(consumer.New(source, consumer.AppOptions("reports", own.Groups())))

	try(0, c.Subscribe("jobs"))
	fmt.Printf("%s\n", try(c.Poll(context.Background()))[0].Records[0].Value)
	try(0, errors.Join(c.CommitSync(context.Background(), nil), c.Close(), own.Close(), source.Close()))
	// Output: hello
}
