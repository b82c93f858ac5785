// Command eventstore keeps bank accounts as streams of events, one key for each account.
// It reads lines of "ACCOUNT AMOUNT" and refuses overdrafts. An amount of 0 shows the balance.
// "ACCOUNT forget" erases all events of an account.
//
//	printf 'ada 100\nada -30\nada -90\n' | go run ./examples/eventstore
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/seglog/seglog"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	opts := seglog.AppOptions()
	opts.KeyIndex = true // loading an account reads only its own events
	events, err := seglog.Open("accounts-0", opts)
	if err != nil {
		return err
	}
	defer events.Close()

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		account, number, _ := strings.Cut(lines.Text(), " ")
		if number == "forget" {
			erased, err := forget(ctx, events, []byte(account))
			if err != nil {
				return err
			}
			fmt.Println(account, "forgotten, events erased:", erased)
			continue
		}
		amount, err := strconv.ParseInt(number, 10, 32)
		if err != nil {
			return fmt.Errorf("%.40q: want an account and a whole amount", lines.Text())
		}
		switch balance, err := book(ctx, events, []byte(account), amount); {
		case errors.Is(err, errOverdraft):
			fmt.Println(account, balance, "refused")
		case err != nil:
			return err
		default:
			fmt.Println(account, balance)
		}
	}
	return errors.Join(lines.Err(), events.Close())
}

var errOverdraft = errors.New("overdraft")

// book needs no lock, even if many goroutines call it. The append succeeds only if the
// account is still as it was loaded.
func book(ctx context.Context, events *seglog.Log, account []byte, amount int64) (int64, error) {
	for {
		balance, version, err := load(ctx, events, account)
		if err != nil || amount == 0 {
			return balance, err
		}
		if balance+amount < 0 {
			return balance, errOverdraft
		}
		event := seglog.Record{Key: account, Value: strconv.AppendInt(nil, amount, 10)}
		_, err = events.Append([]seglog.Record{event}, &seglog.AppendOptions{If: seglog.KeyAt(account, version)})
		if !errors.Is(err, seglog.ErrConflict) {
			return balance + amount, err
		}
	}
}

// forget removes an account's events from the disk. All other events keep their offsets.
// Book nothing to the account until it has succeeded. After an error or a crash, call it again.
func forget(ctx context.Context, events *seglog.Log, account []byte) (erased int64, err error) {
	res, err := events.Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{account}})
	return res.Records, err
}

// load replays an account. Its version is the offset of its last event.
func load(ctx context.Context, events *seglog.Log, account []byte) (balance, version int64, err error) {
	version = seglog.NoOffset
	for event, err := range events.RecordsByKey(ctx, account, nil) {
		if err != nil {
			return 0, 0, err
		}
		amount, err := strconv.ParseInt(string(event.Value), 10, 64)
		if err != nil {
			return 0, 0, err
		}
		balance, version = balance+amount, event.Offset
	}
	return balance, version, nil
}
