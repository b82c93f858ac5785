// Command kvstate is a key-value store on a compacted log. It reads lines of
// "set KEY VALUE", "del KEY", "get KEY" and "list PREFIX". The Dir drops overwritten values by itself.
//
//	printf 'set colour green\nget colour\n' | go run ./examples/kvstate
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	dir, err := seglog.OpenDir("kvstate-data", seglog.AppDirOptions())
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.UpdateTopicSettings("state", map[string]string{
		"cleanup.policy": "compact",
	}); err != nil {
		return err
	}
	changes, err := dir.EnsurePartition("state", 0)
	if err != nil {
		return err
	}
	state, err := table.Open(ctx, changes, text, nil)
	if err != nil {
		return err
	}
	defer state.Close()

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		answer, err := execute(ctx, state, lines.Text())
		if err != nil {
			return err
		}
		fmt.Println(answer)
	}
	return errors.Join(lines.Err(), state.Close(), dir.Close())
}

// text stores strings as they are. For a struct, use table.JSON.
var text = table.Codec[string]{
	Encode: func(value string) ([]byte, error) { return []byte(value), nil },
	Decode: func(data []byte) (string, error) { return string(data), nil },
}

func execute(ctx context.Context, state *table.Table[string], line string) (string, error) {
	command, rest, _ := strings.Cut(line, " ")
	key, value, _ := strings.Cut(rest, " ")
	switch command {
	case "set":
		_, err := state.Put(ctx, key, value)
		return "ok", err
	case "del":
		_, err := state.Delete(ctx, key)
		return "ok", err
	case "get":
		value, found, err := state.Get(key)
		if !found {
			return "(none)", err
		}
		return value, nil
	case "list":
		entries, err := state.List(key)
		var keys []string
		for _, e := range entries {
			keys = append(keys, e.Key)
		}
		return strings.Join(keys, " "), err
	}
	return "", fmt.Errorf("%.40q: want set, del, get or list", line)
}
