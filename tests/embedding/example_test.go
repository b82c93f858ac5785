package embedding_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/seglog/seglog"
)

func Example_backup() {
	home, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(home)
	ctx, backupPath, newPath := context.Background(), filepath.Join(home, "backup"), filepath.Join(home, "new")
	dir, err := seglog.OpenDir(filepath.Join(home, "data"), seglog.AppDirOptions())
	if err != nil {
		panic(err)
	}
	defer dir.Close()
	if _, err := dir.EnsurePartition("orders", 0); err != nil {
		panic(err)
	}

	made, err := dir.Backup(ctx, backupPath)
	fmt.Println(len(made.Logs), err)
	restored, err := seglog.Restore(ctx, backupPath, newPath, nil)
	fmt.Println(len(restored.Logs), err)
	// Output:
	// 1 <nil>
	// 1 <nil>
}
