// Package simstore is an in-memory remote store in which a test can make any request fail.
package simstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// Fault is a way in which one request can fail.
type Fault int

const (
	// None lets the request succeed.
	None Fault = iota
	// Fail returns an error, as a 503 or a refused connection does. The request has no effect.
	Fail
	// FailAfter performs the request and then returns an error, as can happen with a timeout. A Read
	// fails after returning half of its data.
	FailAfter
	// OwnConflict performs a Create and then returns remote.ErrExists. This simulates an HTTP client
	// whose retry conflicts with its own successful first attempt. For other requests, OwnConflict
	// acts like FailAfter.
	OwnConflict
	// Late makes a Create return an error but take effect later, just before the store's next Create.
	// For other requests, Late acts like FailAfter.
	Late
	// Hang blocks the request until its context is done.
	Hang
	// Kill fails this request and all later requests of the client. The interrupted request has a
	// partial effect: a Create leaves half an object under a temporary key, and a Delete removes half
	// of its objects.
	Kill
	// KillAfter is like Kill, but the request takes full effect before it fails.
	KillAfter
	// Slow delays the request by Store.SlowBy. A Create takes effect then even if it was canceled.
	Slow
	// SlowAnswer performs a Create at once, and delays its answer. For other requests it acts like Slow.
	SlowAnswer
	// Doubled performs a Create, and again after Store.SlowBy. It does not affect other requests.
	Doubled
)

// Request describes a call of a Client.
type Request struct {
	N    int    // the sequence number among the client's requests, starting at 0
	Verb string // create, read, list or delete
	Key  string
}

// ErrInjected is the error returned by a request that fails because of a Fault.
var ErrInjected = errors.New("injected failure")

// Store holds the objects. Clients share it.
type Store struct {
	// Page, if not 0, is the maximum number of objects in one page of a listing.
	Page int
	// Latency is added to every request.
	Latency time.Duration
	// SlowBy is the delay of the faults Slow, SlowAnswer and Doubled. Default: 1 second.
	SlowBy time.Duration
	// Unconditional makes Create overwrite existing objects, as some servers do.
	Unconditional bool

	mu      sync.Mutex
	objects map[string][]byte
	late    []func()
	delayed []delayedCreate // in the order of their times
}

// delayedCreate takes effect before the first request at or after its time.
type delayedCreate struct {
	at   time.Time
	key  string
	data []byte
}

func (s *Store) slowBy() time.Duration { return cmp.Or(s.SlowBy, time.Second) }

func (s *Store) createLater(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed = append(s.delayed, delayedCreate{time.Now().Add(s.slowBy()), key, data})
}

func (s *Store) createDue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.delayed) > 0 && !s.delayed[0].at.After(time.Now()) {
		d := s.delayed[0]
		if _, exists := s.objects[d.key]; !exists {
			s.objects[d.key] = d.data
		}
		s.delayed = s.delayed[1:]
	}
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
	s.objects[key] = data
	if data == nil {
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

// SetFaults sets a function that the client calls before each request to choose its Fault. The
// function may be called concurrently. Passing nil disables faults.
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

// errKilled is a non-retryable error, so that a test does not wait for retries by a killed client.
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
	if fault >= Slow && verb != "create" {
		if fault != Doubled {
			_ = waiting.Sleep(ctx, c.store.slowBy())
		}
		fault = None
	}
	c.store.createDue()
	if c.store.Latency > 0 {
		time.Sleep(c.store.Latency) // the simulated network
	}
	return fault, ctx.Err()
}

// end returns the error that the caller sees for a request that was performed with the result err.
func end(fault Fault, err error) error {
	switch fault {
	case None, Slow, SlowAnswer, Doubled:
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
	if fault == Slow && waiting.Sleep(ctx, s.slowBy()) != nil {
		s.createLater(key, data)
		return ctx.Err()
	}
	err = s.create(key, data, fault)
	if fault == Doubled {
		s.createLater(key, data)
	}
	if fault == SlowAnswer && waiting.Sleep(ctx, s.slowBy()) != nil {
		return ctx.Err()
	}
	return err
}

func (s *Store) create(key string, data []byte, fault Fault) error {
	var err error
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
		s.objects[key+".partial.tmp"] = data[:len(data)/2]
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
