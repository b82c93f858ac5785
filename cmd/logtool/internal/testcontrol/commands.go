// Package testcontrol runs the commands that a test sends to "logtool serve --test", one JSON object
// on each line of the standard input. docs/reference/test-broker.md describes them.
//
// The commands have no port on purpose. Only a process that holds the pipe can send one, so neither
// another user nor a web page can, and the end of the pipe tells the server that its test is gone.
package testcontrol

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/server"
)

// Broker is what the commands act on. Dir and Server are nil while it is down.
type Broker struct {
	Dir    *seglog.Dir
	Server *server.Server
	Faults *testbroker.Faults
}

// Answer is the JSON object that answers a command.
type Answer struct {
	OK     bool             `json:"ok"`
	Error  string           `json:"error,omitzero"`
	Code   int16            `json:"code,omitzero"` // of Kafka's protocol, for an error of create_topic
	Count  *int             `json:"count,omitzero"`
	Topics map[string]int32 `json:"topics,omitzero"`
}

// Run returns these for the commands that its caller has to carry out.
var (
	ErrRestart  = errors.New("the command restart")
	ErrStop     = errors.New("the command stop")
	ErrShutdown = errors.New("the command shutdown")
	ErrKill     = errors.New("the command kill")
)

// arguments has the fields of all commands, with their defaults set by Run.
type arguments struct {
	Topic        string          `json:"topic"`
	Partitions   int32           `json:"partitions"`
	Settings     map[string]list `json:"settings"`
	Group        string          `json:"group"`
	Request      string          `json:"request"`
	Count        int             `json:"count"`
	Error        text            `json:"error"`
	DelayMS      float64         `json:"delay_ms"`
	DropResponse bool            `json:"drop_response"`
}

type command struct {
	required, optional []string
	run                action
}

type action func(Broker, arguments, *Answer) error

var commands = map[string]command{
	"create_topic":      {[]string{"topic"}, []string{"partitions", "settings"}, running(Broker.createTopic)},
	"topics":            {run: running(Broker.topics)},
	"inject":            {[]string{"request"}, []string{"count", "error", "delay_ms", "drop_response"}, Broker.inject},
	"delay":             {required: []string{"delay_ms"}, run: Broker.delay},
	"requests":          {required: []string{"request"}, run: Broker.requests},
	"close_connections": {run: running(Broker.closeConnections)},
	"forget_group":      {required: []string{"group"}, run: running(Broker.forgetGroup)},
	"shutdown":          {run: func(Broker, arguments, *Answer) error { return ErrShutdown }},
	"kill":              {run: func(Broker, arguments, *Answer) error { return ErrKill }},
	"start_again":       {run: Broker.startAgain},
	"restart":           {run: func(Broker, arguments, *Answer) error { return ErrRestart }},
	"stop":              {run: func(Broker, arguments, *Answer) error { return ErrStop }},
}

// running refuses an action while the broker is down.
func running(run action) action {
	return func(b Broker, args arguments, answer *Answer) error {
		if b.Server == nil {
			return errors.New("the broker is down: start it again first")
		}
		return run(b, args, answer)
	}
}

func (b Broker) startAgain(arguments, *Answer) error {
	if b.Server != nil {
		return errors.New("the broker is running: shut it down or kill it first, or restart it")
	}
	return ErrRestart
}

// Run runs the command on a line. A command that fails changes nothing, and its answer has the
// cause. The error is ErrRestart, ErrStop, ErrShutdown, ErrKill or nil.
func (b Broker) Run(line []byte) (Answer, error) {
	answer, args := Answer{OK: true}, arguments{Partitions: 1, Count: 1}
	c, err := parse(line, &args)
	if err == nil {
		err = c.run(b, args, &answer)
	}
	switch err {
	case nil, ErrRestart, ErrStop, ErrShutdown, ErrKill:
		return answer, err
	}
	return Answer{Error: err.Error(), Code: answer.Code}, nil
}

func parse(line []byte, args *arguments) (command, error) {
	var fields map[string]any
	if json.Unmarshal(line, &fields) != nil {
		return command{}, fmt.Errorf(`the line is %.60q, want a JSON object such as {"command":"topics"}`, bytes.TrimSpace(line))
	}
	name, _ := fields["command"].(string)
	c, known := commands[name]
	if !known {
		return c, fmt.Errorf("the command is %.60q, want one of %s", name, strings.Join(slices.Sorted(maps.Keys(commands)), ", "))
	}
	allowed := slices.Concat([]string{"command"}, c.required, c.optional)
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains(allowed, field) {
			return c, fmt.Errorf("%s has no field %.60q; its fields are %s", name, field, strings.Join(allowed, ", "))
		}
	}
	for _, field := range c.required {
		if fields[field] == nil {
			return c, fmt.Errorf("%s needs the field %s", name, field)
		}
	}
	err := json.Unmarshal(line, args)
	if wrong := new(json.UnmarshalTypeError); errors.As(err, &wrong) {
		err = fmt.Errorf("the field %s of %s cannot be this %.60s", wrong.Field, name, wrong.Value)
	}
	return c, err
}

// text is a JSON string, or a number or boolean as it is written.
type text string

func (t *text) UnmarshalJSON(b []byte) error {
	switch b[0] {
	case '"', 'n': // null leaves t empty
		return json.Unmarshal(b, (*string)(t))
	case '[', '{':
		return fmt.Errorf("a value is %.60s, want a string, a number or a boolean", b)
	}
	*t = text(b)
	return nil
}

// list is a text, or an array of texts, which it joins with commas as Kafka's settings do.
type list string

func (l *list) UnmarshalJSON(b []byte) error {
	if b[0] != '[' {
		return (*text)(l).UnmarshalJSON(b)
	}
	var items []text
	err := json.Unmarshal(b, &items)
	var all []string
	for _, item := range items {
		all = append(all, string(item))
	}
	*l = list(strings.Join(all, ","))
	return err
}

func (b Broker) createTopic(args arguments, answer *Answer) error {
	settings := map[string]string{}
	for key, value := range args.Settings {
		settings[key] = string(value)
	}
	err := b.Server.CreateTopic(args.Topic, args.Partitions, settings)
	answer.Code = b.Server.ErrorCode(err)
	return err
}

func (b Broker) topics(_ arguments, answer *Answer) error {
	answer.Topics = map[string]int32{}
	for _, p := range b.Dir.Partitions() {
		if p.State == seglog.PartitionLive && !brokermeta.IsInternal(p.Topic) {
			answer.Topics[p.Topic] = max(answer.Topics[p.Topic], p.Partition+1)
		}
	}
	return nil
}

func (b Broker) inject(args arguments, _ *Answer) error {
	kind, badKind := requestKind(args.Request)
	code, badCode := errorCode(string(args.Error))
	delay, badDelay := duration(args.DelayMS)
	fault := server.Fault{ErrorCode: code, Delay: delay, DropResponse: args.DropResponse}
	switch err := errors.Join(badKind, badCode, badDelay); {
	case err != nil:
		return err
	case args.Count < 0:
		return fmt.Errorf("the count is %d, want 0 or more", args.Count)
	case code != 0 && kind != kmsg.Produce && kind != kmsg.Fetch && kind != kmsg.OffsetCommit:
		return fmt.Errorf("only Produce, Fetch and OffsetCommit can get an error; %s can be delayed, or lose its response", kind.Name())
	case fault == server.Fault{} && args.Count > 0:
		return errors.New("the fault has no effect: give it an error, a delay or a dropped response")
	}
	b.Faults.Inject(kind, args.Count, fault)
	return nil
}

func (b Broker) delay(args arguments, _ *Answer) error {
	d, err := duration(args.DelayMS)
	if err == nil {
		b.Faults.Delay(d)
	}
	return err
}

func (b Broker) requests(args arguments, answer *Answer) error {
	kind, err := requestKind(args.Request)
	if err == nil {
		count := b.Faults.Requests(kind)
		answer.Count = &count
	}
	return err
}

func (b Broker) closeConnections(arguments, *Answer) error {
	b.Server.CloseConnections()
	return nil
}

func (b Broker) forgetGroup(args arguments, _ *Answer) error {
	return testbroker.ForgetGroup(b.Server, args.Group)
}

func requestKind(name string) (kmsg.Key, error) {
	for key := range kmsg.Key(kmsg.MaxKey + 1) {
		if key.Request() != nil && strings.EqualFold(key.Name(), name) {
			return key, nil
		}
	}
	return 0, fmt.Errorf("the request is %.60q, want a name from Kafka's protocol, such as Produce, Fetch or OffsetCommit", name)
}

// errorCode takes an error's name or number. The empty name is no error.
func errorCode(name string) (int16, error) {
	if code, err := strconv.ParseInt(name, 10, 16); err == nil || name == "" {
		return int16(code), nil
	}
	for code := int16(-1); code < 1000; code++ {
		if e := kerr.TypedErrorForCode(code); e != nil && strings.EqualFold(e.Message, name) {
			return e.Code, nil
		}
	}
	if strings.EqualFold(name, "NOT_LEADER_OR_FOLLOWER") { // kerr has the name from before Kafka 2.6
		return kerr.NotLeaderForPartition.Code, nil
	}
	return 0, fmt.Errorf("the error is %.60q, want a name or code from Kafka's protocol, such as NOT_ENOUGH_REPLICAS or 19", name)
}

func duration(ms float64) (time.Duration, error) {
	const day = 24 * 60 * 60 * 1000
	if ms < 0 || ms > day {
		return 0, fmt.Errorf("the delay is %v ms, want 0 to %d", ms, day)
	}
	return time.Duration(ms * float64(time.Millisecond)), nil
}
