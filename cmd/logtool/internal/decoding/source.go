package decoding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

const (
	// pagePatience is the default of Source.Patience, and CommandPatience is that of a command.
	pagePatience    = 300 * time.Millisecond
	CommandPatience = 3 * time.Second

	firstPause = 100 * time.Millisecond
	maxPause   = 2 * time.Second
)

// Source is the Schemas for one place. Only one goroutine uses it.
type Source struct {
	// Patience is how long a request is retried after a temporary failure.
	Patience time.Duration
	// OnRetry is called before the first retry of a request. It may be nil.
	OnRetry func(error)

	ctx     context.Context
	schemas *Schemas
	place   Place
	gaveUp  bool // on the last request, so the next one is not retried

	// The result of the last refresh. The registry is nil if there is none.
	registry *schema.Registry
	err      error
	asked    time.Time
}

// Source returns the schemas for the records beside a place, unless the flags name another registry.
func (s *Schemas) Source(ctx context.Context, a *app.App, place Place) *Source {
	if s.path != "" {
		place = at(a, s.path)
	}
	return &Source{Patience: pagePatience, ctx: ctx, schemas: s, place: place}
}

func (s *Source) refresh() {
	s.registry, s.err = s.schemas.remote, nil
	if s.registry == nil && !s.schemas.none {
		s.registry, s.err = s.schemas.replay(s.ctx, s.place)
	}
	if s.err != nil {
		s.err = fmt.Errorf("cannot read %s: %w", schema.Topic, s.err)
	}
	s.asked = time.Now()
}

func (s *Source) hasRegistry() bool {
	if time.Since(s.asked) >= schema.RetryAfter {
		s.refresh()
	}
	return s.registry != nil
}

// MayDecode reports whether there is a registry, even if it cannot be read.
func (s *Source) MayDecode() bool { return s.hasRegistry() || s.err != nil }

// Off reports whether the user has turned decoding off.
func (s *Schemas) Off() bool { return s.none }

// isUnavailable reports whether an error is about the registry, not about a schema or a record.
func (s *Source) isUnavailable(err error) bool {
	return err != nil && (s.err != nil || s.ctx.Err() != nil || errors.Is(err, schema.ErrUnavailable))
}

func (s *Source) isTemporary(err error) bool {
	if s.err != nil {
		return kafka.IsURL(s.place.Name) && !errors.Is(err, errDenied) && !kafka.IsDenied(err)
	}
	return errors.Is(err, schema.ErrTemporary)
}

// retry calls request until it has no temporary failure, or Patience has passed.
func (s *Source) retry(request func() error) error {
	var began time.Time
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		err := request()
		switch {
		case err == nil || !s.isTemporary(err) || s.ctx.Err() != nil:
			s.gaveUp = false
			return err
		case s.gaveUp || !began.IsZero() && time.Since(began) >= s.Patience:
			s.gaveUp = true
			return err
		case began.IsZero():
			began = time.Now()
			if s.OnRetry != nil {
				s.OnRetry(err)
			}
		}
		select {
		case <-time.After(pause):
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
		s.refresh()
		if s.registry != nil {
			s.registry.Reconnect()
		}
	}
}

// schema returns nil without an error if there is no registry.
func (s *Source) schema(id schema.ID, subject string) (found *schema.Schema, err error) {
	request := func() (err error) {
		if !s.hasRegistry() {
			return s.err
		}
		found, err = s.registry.Schema(s.ctx, id, subject)
		return err
	}
	asked := s.asked
	err = s.retry(request)
	if s.asked.Equal(asked) && s.mayBeStale(found, subject) {
		s.refresh()
		found = nil
		err = s.retry(request)
	}
	return found, err
}

// mayBeStale reports whether the result of a look-up suggests a schema that is newer than what was read of the topic.
func (s *Source) mayBeStale(found *schema.Schema, subject string) bool {
	switch {
	case s.schemas.remote != nil:
		return false
	case found == nil:
		return s.err == nil
	case found.Under(subject):
		return false
	}
	has, _ := s.hasSubject(subject) // if so, its context may have given out the same id
	return has
}

func (s *Source) hasSubject(subject string) (has bool, err error) {
	err = s.retry(func() (err error) {
		if s.registry == nil {
			return s.err
		}
		has, err = s.registry.HasSubject(s.ctx, subject)
		return err
	})
	return has, err
}

// An Encoder is schema.Encoder.Encode.
type Encoder func(schema.Input) (b []byte, warning string, err error)

// Encoder encodes with SUBJECT[@VERSION][#MESSAGE]. `typed` means that each input may name its own message.
func (s *Source) Encoder(subject string, typed bool) (Encoder, error) {
	s.refresh()
	var e *schema.Encoder
	err := s.retry(func() (err error) {
		if s.registry == nil {
			return s.err
		}
		e, err = s.registry.Encoder(s.ctx, schema.InContext(s.schemas.context, subject))
		return err
	})
	if e != nil && !typed {
		err = e.CheckMessage()
	}
	switch {
	case s.registry == nil:
		absent := app.NotFoundf("subject %.200q: there is no registry, and no topic %s", subject, schema.Topic)
		return nil, cmp.Or(err, app.Hint(absent, "--registry URL"))
	case errors.Is(err, schema.ErrUnknown):
		return nil, app.NotFoundf("%w", err)
	case errors.Is(err, schema.ErrUnavailable), app.IsDamage(err):
		return nil, err
	case err != nil:
		return nil, app.UsageErrorf("%w", err)
	}
	return func(in schema.Input) (b []byte, warning string, err error) {
		err = s.retry(func() (err error) {
			b, warning, err = e.Encode(s.ctx, in)
			return err
		})
		return b, warning, err
	}, nil
}
