package edit

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// subjects holds the flags with which append encodes JSON.
type subjects struct {
	key, value string
	registry   decoding.Flags
}

func (s *subjects) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.value, "subject", "", "encode JSON values with the newest schema of this `SUBJECT[#MESSAGE]`")
	cmd.Flags().StringVar(&s.key, "key-subject", "", "the same for keys: `SUBJECT[#MESSAGE]`")
	app.CompleteFlag(cmd, "subject")
	app.CompleteFlag(cmd, "key-subject")
	s.registry.Add(cmd.Flags(), "")
}

// encoders finds the schemas for the log or the topic at dir, which need not exist yet.
func (s *subjects) encoders(cmd *cobra.Command, a *app.App, dir string) (e encoders, err error) {
	if err := app.RefuseEmpty("a subject", "subject", "key-subject")(cmd, nil); err != nil {
		return e, err
	}
	schemas, err := s.registry.Open(a)
	switch {
	case err != nil:
		return e, err
	case s.key+s.value == "" && s.registry.Named():
		return e, app.UsageErrorf("--registry needs --subject or --key-subject")
	case s.key+s.value == "":
		return e, nil
	}
	place := decoding.Beside(a, logdir.Target{Path: dir}, nil)
	if kafka.IsURL(dir) {
		c, _, err := logdir.Connect(a, dir)
		if err != nil {
			return e, err
		}
		place = decoding.OnBroker(a, c)
	}
	source := schemas.Source(cmd.Context(), a, place)
	if s.key != "" {
		e.key, err = source.Encoder(s.key)
	}
	if s.value != "" && err == nil {
		e.value, err = source.Encoder(s.value)
	}
	return e, err
}

// encoders are nil where there is no subject.
type encoders struct{ key, value schema.Encoder }

// encode leaves null as it is. It removes a header that names an earlier schema.
func (e encoders) encode(r record.Record) (_ record.Record, err error) {
	if e.key != nil && r.Key != nil {
		r.Key, err = e.key(r.Key)
		if err != nil {
			return r, fmt.Errorf("the key %w", err)
		}
	}
	if e.value != nil && r.Value != nil {
		r.Value, err = e.value(r.Value)
		if err != nil {
			return r, fmt.Errorf("the value %w", err)
		}
	}
	r.Headers = slices.DeleteFunc(r.Headers, func(h record.Header) bool {
		return e.key != nil && h.Key == decoding.KeyHeader || e.value != nil && h.Key == decoding.ValueHeader
	})
	return r, nil
}
