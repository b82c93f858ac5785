package control

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/internal/operate/outcome"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/socket"
	"github.com/seglog/seglog/remote"
)

// Client sends requests to the server that holds a log directory.
type Client struct{ dir string }

// Find returns a client of the server that holds the log directory, or nil if no server answers there. It
// returns an error if one does, and this user may not use it.
func Find(dir string) (*Client, error) {
	info := socket.Stat(dir)
	if info == nil {
		return nil, nil
	}
	conn, err := socket.Dial(context.Background(), dir)
	if err == nil {
		return &Client{dir}, conn.Close()
	}
	// A killed server leaves its socket. If another process holds the directory, the command reports that.
	if held, _ := vfs.OS.LockHeld(filepath.Join(dir, layout.LockFileName)); held && errors.Is(err, fs.ErrPermission) {
		owner, _, _ := vfs.Owner(info)
		return nil, outcome.Hint(fmt.Errorf("a server holds %s, and takes commands only from user %d and root: %w", dir, owner, fs.ErrPermission),
			fmt.Sprintf("sudo -u '#%d' logtool ..., or run it as root", owner))
	}
	return nil, nil
}

func (c *Client) connect(ctx context.Context, kind string) (*net.UnixConn, error) {
	conn, err := socket.Dial(ctx, c.dir)
	if err != nil {
		return nil, fmt.Errorf("connect to the server that holds %s: %w", c.dir, err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprintln(conn, magic, version, kind) // the read reports a failure
	answer, err := readLine(conn)
	if err == nil && answer == accepted {
		return conn, nil
	}
	conn.Close()
	switch {
	case ctx.Err() != nil:
		return nil, waiting.Err(ctx)
	case err == nil && strings.HasPrefix(answer, otherVersion):
		err = outcome.Hint(errors.New(answer), "that logtool; or restart the server with this logtool, and run the same command again")
	case err == nil:
		err = errors.New(answer)
	}
	return nil, fmt.Errorf("connect to the server that holds %s: %w", c.dir, err)
}

// Check returns an error if the server would refuse this logtool. Every request begins with the same check.
func (c *Client) Check(ctx context.Context) error {
	conn, err := c.connect(ctx, kindWork)
	if err != nil {
		return err
	}
	return conn.Close()
}

// DialKafka returns a connection on which the server speaks Kafka's protocol, and grants all rights. It
// ignores the address.
func (c *Client) DialKafka(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := c.connect(ctx, kindKafka)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// call sends a request and waits for its result. When ctx ends, it cancels the work and still waits, so
// that the partition is online again when the command ends.
func (c *Client) call(ctx context.Context, r request, progress func(done, total int64), store remote.Store) (result, error) {
	conn, err := c.connect(ctx, kindWork)
	if err != nil {
		return result{}, err
	}
	defer conn.Close()
	if err := gob.NewEncoder(conn).Encode(r); err != nil {
		return result{}, fmt.Errorf("send a request to the server that holds %s: %w", c.dir, err)
	}
	cancel := conn.CloseWrite
	if r.Health != nil {
		cancel = conn.Close
	}
	defer context.AfterFunc(ctx, func() { cancel() })()
	var answering sync.WaitGroup
	defer answering.Wait()
	calling, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	for in := gob.NewDecoder(conn); ; {
		var u update
		switch err := in.Decode(&u); {
		case err != nil:
			return result{}, outcome.Hint(fmt.Errorf("the server that holds %s ended the connection before it had finished: %v", c.dir, err), "the same command again")
		case u.Result != nil:
			return *u.Result, u.Result.Err.orNil()
		case u.Progress != nil && progress != nil:
			progress(u.Progress[0], u.Progress[1])
		case u.Store != nil && store != nil:
			answering.Go(func() { c.answer(calling, u.Store, store) })
		}
	}
}

// Repair calls Dir.Repair in the server. This process makes the requests to opts.Remote, as in BackupTo.
func (c *Client) Repair(ctx context.Context, p layout.Dir, opts seglog.RepairOptions) (seglog.RepairReport, error) {
	r := request{Topic: p.Topic, Partition: p.Partition, Repair: &opts}
	store := opts.Remote
	opts.Remote = nil
	if store != nil {
		r.Store = store.String()
	}
	res, err := c.call(ctx, r, opts.Progress, store)
	return res.Repair, err
}

// Reindex calls Dir.Reindex in the server.
func (c *Client) Reindex(ctx context.Context, p layout.Dir, opts seglog.ReindexOptions) (seglog.ReindexReport, error) {
	res, err := c.call(ctx, request{Topic: p.Topic, Partition: p.Partition, Reindex: &opts}, opts.Progress, nil)
	return res.Reindex, err
}

// Trim calls Trim.Apply in the server.
func (c *Client) Trim(ctx context.Context, p layout.Dir, t Trim) (Trimmed, error) {
	res, err := c.call(ctx, request{Topic: p.Topic, Partition: p.Partition, Trim: &t}, nil, nil)
	return res.Trim, err
}

// Compact calls the function Compact in the server.
func (c *Client) Compact(ctx context.Context, p layout.Dir, opts seglog.CompactOptions, progress func(done, total int64)) (seglog.CompactResult, error) {
	res, err := c.call(ctx, request{Topic: p.Topic, Partition: p.Partition, Compact: &opts}, progress, nil)
	return res.Compact, err
}

// Pack calls the function Pack in the server.
func (c *Client) Pack(ctx context.Context, p layout.Dir, opts seglog.PackOptions) (Packed, error) {
	res, err := c.call(ctx, request{Topic: p.Topic, Partition: p.Partition, Pack: &opts}, opts.Progress, nil)
	return res.Pack, err
}

// BackupTo calls Dir.BackupTo in the server. This process makes the requests to the store, so the server
// needs no access to it, and sees no credentials.
func (c *Client) BackupTo(ctx context.Context, store remote.Store, opts seglog.BackupOptions) (seglog.BackupResult, error) {
	res, err := c.call(ctx, request{Store: store.String(), Backup: &backupRequest{opts.Window, opts.Timeout}}, opts.Progress, store)
	return res.Backup, err
}

// AwaitFile waits until the server's store has a file at the top of the directory, if acknowledgements wait for
// the store.
func (c *Client) AwaitFile(ctx context.Context, name string) error {
	_, err := c.call(ctx, request{Changed: &name}, nil, nil)
	return err
}

// SendBack calls Queue.SendBack in the server.
func (c *Client) SendBack(ctx context.Context, q consumer.Queue) (int64, error) {
	res, err := c.call(ctx, request{Topic: q.Topic, SendBack: &q.Group}, nil, nil)
	return res.Sent, err
}

// Health asks for the server's health. Unlike the other calls, it returns as soon as ctx ends.
func (c *Client) Health(ctx context.Context) (monitor.Health, error) {
	ask := true
	res, err := c.call(ctx, request{Health: &ask}, nil, nil)
	return res.Health, err
}
