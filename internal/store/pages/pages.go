// Package pages lets the retry of a listing continue after the empty pages that earlier attempts have read.
//
// remote.Store.List cannot return an empty page with a token, so the token travels in the context. It must
// not outlive one listing: a later listing has to see the objects that were created in the skipped range.
package pages

import (
	"context"
	"sync"
)

// Cursor is the position of one listing across its attempts. A nil Cursor remembers nothing.
type Cursor struct {
	mu      sync.Mutex
	tokens  map[string]string
	skipped int
	alive   func()
}

type contextKey struct{}

// In returns a context for one attempt. The cursor calls alive after each empty page.
func (c *Cursor) In(ctx context.Context, alive func()) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.alive = alive
	return context.WithValue(ctx, contextKey{}, c)
}

// From returns the cursor in ctx, or nil.
func From(ctx context.Context) *Cursor {
	c, _ := ctx.Value(contextKey{}).(*Cursor)
	return c
}

// Token returns the last token for a listing, or "". The argument `listing` names the store and the range,
// because a store that wraps others may list several.
func (c *Cursor) Token(listing string) string {
	if c == nil {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tokens[listing]
}

// Advance records the token that follows an empty page.
func (c *Cursor) Advance(listing, token string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens == nil {
		c.tokens = map[string]string{}
	}
	c.tokens[listing] = token
	c.skipped++
	c.alive()
}

// Skipped returns the number of empty pages so far.
func (c *Cursor) Skipped() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.skipped
}
