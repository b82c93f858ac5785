package control

import (
	"context"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// storeRequest asks the caller of a backup or repair to call a method of its store. The caller opens a connection
// for it, on which bodies go as chunks. The server cancels the request by closing that connection.
type storeRequest struct {
	ID, Method       string
	Key, After       string // Key is the prefix of a List
	Keys             []string
	Position, Length int64
	MD5              []byte // of the body of a Create, or nil
}

// storeAnswer is what the method has returned. The chunks of a Read follow it.
type storeAnswer struct {
	Page []remote.Object
	More bool
	Err  *wireError
}

// chunk is a part of a body.
type chunk struct {
	Data []byte
	Last bool
	Err  *wireError
}

const chunkBytes = 128 << 10

// sendBody sends a body, and returns the error of reading it. It sends each chunk only after it has begun
// to read the next one. So a store never gets the last byte of a body whose end is an error.
func sendBody(out *gob.Encoder, body io.Reader) error {
	held, next := make([]byte, 0, chunkBytes), make([]byte, chunkBytes)
	for {
		n, err := body.Read(next[:chunkBytes])
		if err != nil && err != io.EOF {
			_ = out.Encode(chunk{Err: toWire(err)}) // the receiver takes a broken connection for an error too
			return err
		}
		if n > 0 {
			if len(held) > 0 && out.Encode(chunk{Data: held}) != nil {
				return nil // the receiver knows why it has stopped
			}
			held, next = next[:n], held
		}
		if err == io.EOF {
			_ = out.Encode(chunk{Data: held, Last: true}) // likewise
			return nil
		}
	}
}

// bodyReader reads what sendBody sends.
type bodyReader struct {
	in *gob.Decoder
	chunk
	io.Closer
}

func (b *bodyReader) Read(p []byte) (int, error) {
	for len(b.Data) == 0 {
		switch {
		case b.Err != nil:
			return 0, b.Err
		case b.Last:
			return 0, io.EOF
		}
		if err := b.in.Decode(&b.chunk); err != nil {
			b.chunk = chunk{Err: toWire(fmt.Errorf("the body ends early: %v", err))}
		}
	}
	n := copy(p, b.Data)
	b.Data = b.Data[n:]
	return n, nil
}

// digestedBody implements remote.Digester.
type digestedBody struct {
	io.Reader
	md5 []byte
}

func (b digestedBody) MD5() ([]byte, error) { return b.md5, nil }

// callersStore is the server's view of the caller's store.
type callersStore struct {
	call *call
	url  string
}

// storeConn is the connection of one storeRequest.
type storeConn struct {
	net.Conn
	in      *gob.Decoder
	release func() bool
}

func (c *storeConn) Close() error {
	c.release()
	return c.Conn.Close()
}

func (c *storeConn) readAnswer(ctx context.Context) (a storeAnswer, err error) {
	if err := c.in.Decode(&a); ctx.Err() != nil {
		return a, waiting.Err(ctx)
	} else if err != nil {
		return a, fmt.Errorf("logtool has not answered: %v", err)
	}
	return a, a.Err.orNil()
}

// begin sends a request to the caller, and waits for the caller's connection.
func (s callersStore) begin(ctx context.Context, r storeRequest) (*storeConn, error) {
	taker := make(chan net.Conn, 1)
	r.ID = rand.Text()
	s.call.stores.Store(r.ID, taker)
	for requests := s.call.requests; ; requests = nil {
		select {
		case requests <- &r:
		case conn := <-taker:
			return &storeConn{conn, gob.NewDecoder(conn), context.AfterFunc(ctx, func() { conn.Close() })}, nil
		case <-ctx.Done():
			if _, waits := s.call.stores.LoadAndDelete(r.ID); !waits {
				(<-taker).Close()
			}
			return nil, waiting.Err(ctx)
		}
	}
}

func (s callersStore) ask(ctx context.Context, r storeRequest) (storeAnswer, error) {
	conn, err := s.begin(ctx, r)
	if err != nil {
		return storeAnswer{}, err
	}
	defer conn.Close()
	return conn.readAnswer(ctx)
}

func (s callersStore) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	r := storeRequest{Method: "Create", Key: key, Length: size}
	if d, ok := body.(remote.Digester); ok && strings.HasPrefix(s.url, "s3:") {
		var err error
		r.MD5, err = d.MD5()
		if err != nil {
			return err
		}
	}
	conn, err := s.begin(ctx, r)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := sendBody(gob.NewEncoder(conn), body); err != nil {
		return err
	}
	_, err = conn.readAnswer(ctx)
	return err
}

func (s callersStore) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	conn, err := s.begin(ctx, storeRequest{Method: "Read", Key: key, Position: position, Length: length})
	if err != nil {
		return nil, err
	}
	if _, err := conn.readAnswer(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return &bodyReader{in: conn.in, Closer: conn}, nil
}

func (s callersStore) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	a, err := s.ask(ctx, storeRequest{Method: "List", Key: prefix, After: after})
	return a.Page, a.More, err
}

func (s callersStore) Delete(ctx context.Context, keys ...string) error {
	_, err := s.ask(ctx, storeRequest{Method: "Delete", Keys: keys})
	return err
}

func (s callersStore) String() string { return s.url }

// answer carries out a storeRequest in the caller's process. If the connection fails, the server repeats the
// request or gives up.
func (c *Client) answer(ctx context.Context, r *storeRequest, store remote.Store) {
	conn, err := c.connect(ctx, kindStore+" "+r.ID)
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	upload, uploading := io.Pipe()
	defer upload.Close()
	go func() {
		if r.Method == "Create" {
			_, err := io.Copy(uploading, &bodyReader{in: gob.NewDecoder(conn)})
			uploading.CloseWithError(err)
		}
		_, _ = io.Copy(io.Discard, conn) // it ends when the server cancels the request
		cancel()
	}()
	var a storeAnswer
	var download io.ReadCloser
	switch r.Method {
	case "Create":
		var body io.Reader = upload
		if r.MD5 != nil {
			body = digestedBody{upload, r.MD5}
		}
		err = store.Create(ctx, r.Key, body, r.Length)
	case "Read":
		download, err = store.Read(ctx, r.Key, r.Position, r.Length)
	case "List":
		a.Page, a.More, err = store.List(ctx, r.Key, r.After)
	case "Delete":
		err = store.Delete(ctx, r.Keys...)
	default:
		err = errors.New("logtool does not know this request")
	}
	a.Err = toWire(err)
	if _, local := store.(*remote.Directory); local && !errors.Is(err, remote.ErrExists) && !errors.Is(err, remote.ErrNotFound) {
		a.Err = toWire(err, remote.ErrRefused) // as in a backup of a closed directory, a disk gets no second attempt
	}
	out := gob.NewEncoder(conn)
	_ = out.Encode(a)
	if err == nil && download != nil {
		_ = sendBody(out, download) // it has sent the error
		download.Close()
	}
}
