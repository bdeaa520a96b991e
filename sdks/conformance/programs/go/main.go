// The program that the conformance suite drives. The protocol is in sdks/conformance/README.md.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"time"

	"handfast"
)

type object = map[string]any

// command has the fields of all commands; each has only its own.
type command struct {
	Op, GID, Name, Branch, Isolation, Traceparent, Token string
	Database, Resource, Type, Secret, Prefix, Hook       string

	Stops, SQL  []string
	Joins       []join
	Branches    []object
	Actions     []action
	Sagas       []codeSaga
	Requests    []outboxRequest
	Input, Data any
	Ask         struct{ Resource, Call string }
	Keys        *keySettings
	Attempts    int
	Concurrency int

	Grace           int64 `json:"grace_ms"`
	RemoveRowsAfter int64 `json:"remove_rows_after_ms"`

	Literal                        *bool
	Declare, Swallow, Fail, Cancel bool
	UntilLost                      bool `json:"until_lost"`

	Stream, Group string
	Events        []handfast.NewEvent
	Count, Until  int
	FailOnce      bool `json:"fail_once"`

	TokenFile        string `json:"token_file"`
	StartWithoutNode *bool  `json:"start_without_node"`
	FailFast         bool   `json:"fail_fast"`

	Timeout  *int64 `json:"timeout_ms"`
	Deadline int64  `json:"deadline_ms"`
	Delay    int64  `json:"delay_ms"`
	TTL      int64  `json:"ttl_ms"`
	Wait     int64  `json:"wait_ms"`
}

var (
	lines       = bufio.NewReader(os.Stdin)
	connections = &http.Transport{}
	clients     = map[handfast.Config]*handfast.Client{}
	errOwn      = errors.New("the application's own error")
)

var operations = map[string]func(*command, context.Context, *handfast.Client) (any, error){
	"submit":           (*command).submit,
	"snapshot":         (*command).snapshot,
	"saga":             (*command).saga,
	"start":            (*command).start,
	"wait":             (*command).wait,
	"signal":           (*command).signal,
	"cancel":           (*command).cancel,
	"cancel_run":       (*command).cancelRun,
	"session":          (*command).session,
	"outbox":           (*command).outbox,
	"lock":             (*command).lock,
	"append":           (*command).append,
	"follow":           (*command).follow,
	"consume":          (*command).consume,
	"project":          (*command).project,
	"cut":              (*command).cut,
	"serve":            (*command).serve,
	"code_definition":  (*command).codeDefinition,
	"code_serve":       (*command).codeServe,
	"code_register":    (*command).codeRegister,
	"code_start":       (*command).codeStart,
	"code_with_commit": (*command).codeWithCommit,
	"code_run":         (*command).codeRun,
	"code_work":        (*command).codeWork,
	"code_stop":        (*command).codeStop,
	"code_erase":       (*command).codeErase,
	"code_list":        (*command).codeList,
}

func main() {
	// The scenarios ask for most errors.
	slog.SetDefault(slog.New(slog.DiscardHandler))
	for {
		var c command
		must(decode(readLine(), &c))
		result, err := c.run()
		if err != nil {
			result = failure(err)
		}
		write(result)
	}
}

func (c *command) run() (any, error) {
	operation, ok := operations[c.Op]
	if !ok {
		return nil, fmt.Errorf("there is no operation `%s`", c.Op)
	}
	ctx := handfast.WithTrace(context.Background(), c.Traceparent, "")
	return operation(c, ctx, c.client(connections))
}

// client keeps the clients that use the common connections, and so their leases.
func (c *command) client(transport http.RoundTripper) *handfast.Client {
	config := handfast.Config{URL: os.Getenv("HANDFAST_URL"), Transport: transport}
	config.FailFast = c.FailFast
	if chosen := c.StartWithoutNode; chosen != nil {
		config.StartWithoutNode, config.StartOnlyWithNode = *chosen, !*chosen
	}
	if config.TokenFile = c.TokenFile; c.TokenFile == "" {
		config.Token = cmp.Or(c.Token, os.Getenv("HANDFAST_TOKEN"))
	}
	if c.Timeout != nil {
		config.Timeout = cmp.Or(ms(*c.Timeout), -1)
	}
	if transport == connections && clients[config] != nil {
		return clients[config]
	}
	client, err := handfast.New(config)
	if must(err); transport == connections {
		clients[config] = client
	}
	return client
}

func (c *command) stop(at string) {
	if slices.Contains(c.Stops, at) {
		write(object{"at": at})
		readLine()
	}
}

func failure(err error) object {
	if missing, ok := errors.AsType[*handfast.MissingHandlersError](err); ok {
		return object{"error": "missing_handlers", "missing": missing.Missing}
	}
	if problem, ok := errors.AsType[*handfast.ProblemError](err); ok {
		return object{"error": problem.Code}
	}
	isUnreachable := errors.Is(err, handfast.ErrUnreachable)
	return object{"error": "other", "message": err.Error(), "unreachable": isUnreachable}
}

func readLine() []byte {
	line, err := lines.ReadBytes('\n')
	if err != nil {
		os.Exit(0)
	}
	return line
}

func write(value any) { must(json.NewEncoder(os.Stdout).Encode(value)) }

func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

func ms(count int64) time.Duration { return time.Duration(count) * time.Millisecond }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
