// Package simstore is a remote store in memory, in which a test can make any request fail.
package simstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/remote"
)

// Fault is how one request goes wrong.
type Fault int

const (
	// None lets the request succeed.
	None Fault = iota
	// Fail returns an error, as a 503 or a refused connection does. The request has no effect.
	Fail
	// FailAfter carries the request out and then returns an error, as a timeout does. A read
	// breaks off in the middle.
	FailAfter
	// OwnConflict carries a Create out and returns remote.ErrExists, as an HTTP client does that
	// has repeated the request. For other requests it is FailAfter.
	OwnConflict
	// Late returns an error, and carries a Create out only before the next Create.
	Late
	// Hang answers only when the request's context ends.
	Hang
	// Kill fails this request and all later ones of the client. A Create leaves a partial object
	// under a temporary key, and a Delete removes half of its objects.
	Kill
	// KillAfter carries the request out, and then is Kill.
	KillAfter
)

// Request describes a call of a Client.
type Request struct {
	N    int    // counts the client's requests from 0
	Verb string // create, read, list or delete
	Key  string
}

// ErrInjected is the error of a request that a Fault has failed.
var ErrInjected = errors.New("injected failure")

// Store holds the objects. Clients share it.
type Store struct {
	// Page, if not 0, is the most objects in one page of a listing.
	Page int
	// Latency is added to every request.
	Latency time.Duration
	// Unconditional makes Create replace objects, as some servers do.
	Unconditional bool

	mu      sync.Mutex
	objects map[string][]byte
	late    []func()
}

// New returns an empty store.
func New() *Store { return &Store{objects: map[string][]byte{}} }

// Clone returns a store with the same objects.
func (s *Store) Clone() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{Page: s.Page, objects: maps.Clone(s.objects)}
}

// Objects returns the content of all objects by key. The caller must not change the bytes.
func (s *Store) Objects() map[string][]byte { return s.Clone().objects }

// Set replaces an object, or removes it if data is nil.
func (s *Store) Set(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects[key] = data; data == nil {
		delete(s.objects, key)
	}
}

// Client is the connection of one process to a Store. It implements remote.Store.
type Client struct {
	store *Store

	mu       sync.Mutex
	faults   func(Request) Fault
	requests []Request
	killed   bool
}

// Client returns a new client without faults.
func (s *Store) Client() *Client { return &Client{store: s} }

// SetFaults makes the client ask faults before each request. Calls may overlap. nil means none.
func (c *Client) SetFaults(faults func(Request) Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = faults
}

// Requests returns all requests so far.
func (c *Client) Requests() []Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.requests)
}

// Kill fails all later requests, as if the process had ended.
func (c *Client) Kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = true
}

// Killed reports whether Kill or a Fault has killed the client.
func (c *Client) Killed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.killed
}

// errKilled is permanent, so that the test does not wait for the retries of a process that has ended.
var errKilled = errors.Join(remote.ErrRefused, errors.New("the process was killed"))

// begin returns the request's fault, or an error if the request has no effect at all.
func (c *Client) begin(ctx context.Context, verb, key string) (Fault, error) {
	c.mu.Lock()
	r, faults, killed := Request{len(c.requests), verb, key}, c.faults, c.killed
	c.requests = append(c.requests, r)
	c.mu.Unlock()
	if killed {
		return Kill, errKilled
	}
	fault := None
	if faults != nil {
		fault = faults(r)
	}
	switch fault {
	case Fail:
		return fault, ErrInjected
	case Hang:
		<-ctx.Done()
	case Kill, KillAfter:
		c.Kill()
	}
	if c.store.Latency > 0 {
		time.Sleep(c.store.Latency) // the simulated network
	}
	return fault, ctx.Err()
}

// end is the result of a request that was carried out.
func end(fault Fault, err error) error {
	switch fault {
	case None:
		return err
	case Kill, KillAfter:
		return errKilled
	}
	return ErrInjected
}

// Create implements remote.Store.
func (c *Client) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	fault, err := c.begin(ctx, "create", key)
	if err != nil {
		return err
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(body, data); err != nil {
		return err
	}
	s := c.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, create := range s.late {
		create()
	}
	s.late = nil
	create := func() {
		if _, exists := s.objects[key]; exists && !s.Unconditional {
			err = remote.ErrExists
		} else {
			s.objects[key] = data
		}
	}
	switch fault {
	case Late:
		s.late = append(s.late, create)
		return ErrInjected
	case Kill:
		s.objects[key+".partial.tmp"] = data[:size/2]
	case OwnConflict:
		create()
		return remote.ErrExists
	default:
		create()
	}
	return end(fault, err)
}

// Read implements remote.Store.
func (c *Client) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	fault, err := c.begin(ctx, "read", key)
	if err != nil {
		return nil, err
	}
	c.store.mu.Lock()
	data, found := c.store.objects[key]
	c.store.mu.Unlock()
	if !found {
		return nil, end(fault, remote.ErrNotFound)
	}
	data = data[min(position, int64(len(data))):]
	data = data[:min(length, int64(len(data)))]
	if fault != None {
		return io.NopCloser(io.MultiReader(bytes.NewReader(data[:len(data)/2]), broken{end(fault, nil)})), nil
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

type broken struct{ err error }

func (b broken) Read([]byte) (int, error) { return 0, b.err }

// List implements remote.Store.
func (c *Client) List(ctx context.Context, prefix, after string) (page []remote.Object, more bool, err error) {
	fault, err := c.begin(ctx, "list", prefix)
	if err != nil || fault != None {
		return nil, false, errors.Join(err, end(fault, nil))
	}
	s := c.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, data := range s.objects {
		if strings.HasPrefix(key, prefix) && key > after {
			page = append(page, remote.Object{Key: key, Size: int64(len(data))})
		}
	}
	slices.SortFunc(page, func(a, b remote.Object) int { return strings.Compare(a.Key, b.Key) })
	if s.Page > 0 && len(page) >= s.Page {
		return page[:s.Page], true, nil
	}
	return page, false, nil
}

// Delete implements remote.Store.
func (c *Client) Delete(ctx context.Context, keys ...string) error {
	fault, err := c.begin(ctx, "delete", strings.Join(keys[:min(1, len(keys))], ""))
	if err != nil {
		return err
	}
	if fault == Kill {
		keys = keys[:len(keys)/2]
	}
	for _, key := range keys {
		c.store.Set(key, nil)
	}
	return end(fault, nil)
}

func (c *Client) String() string { return "sim://store" }
