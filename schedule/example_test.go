package schedule_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
)

func try[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func Example() {
	ctx, path := context.Background(), try(os.MkdirTemp("", "schedule"))
	defer os.RemoveAll(path)

	// try panics on an error.
	node := try(embedded.Open(path))
	defer node.Close()
	mails := try(node.Dir().EnsurePartition("mails", 0))

	tomorrow := time.Now().Add(24 * time.Hour)
	err := node.Schedule().Put(ctx, schedule.Job{ID: "remind-17", At: tomorrow, Topic: "mails", Value: []byte("your trial ends")})
	if err != nil {
		panic(err)
	}
	waiting := try(node.Schedule().Move(ctx, "remind-17", time.Now().Add(10*time.Millisecond)))

	for r, err := range mails.Records(ctx, seglog.FromStart, &seglog.IterOptions{Follow: true}) {
		fmt.Println(waiting, string(r.Value), err)
		break
	}
	// Output: true your trial ends <nil>
}
