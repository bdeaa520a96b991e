// Package handfasttest starts the real node for a test.
package handfasttest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"handfast"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	startWithin = time.Minute
	logLinesMax = 200
)

var listening = regexp.MustCompile(`"listening".*"url":"([^"]+)"`)

// Config has the settings of a test's node.
type Config struct {
	// Resources has the address of each resource, by its name.
	Resources map[string]string
	// Settings has any others, such as "transaction.timeout_ms": "3000", or
	// "resources.shop.outbox": "true".
	Settings map[string]string
	// Env has more variables, as NAME=VALUE, for settings such as signing_secret_env.
	Env []string
	// Token is that of the client, if the settings ask for one.
	Token string
	// Edition has no effect. If it is set, it must be 2027.
	Edition int
	// Binary is the program. The default is $HANDFAST_BINARY, or else handfast on the PATH.
	Binary string
}

// Node is a node on a free port of 127.0.0.1, with a data directory of its own.
type Node struct {
	// URL stays the same after a restart.
	URL    string
	Client *handfast.Client

	config    Config
	directory string
	http      *http.Transport
	transport *transport.Transport
	process   *os.Process
	ended     chan struct{}

	logMu sync.Mutex
	log   []string
}

// Start starts a node, and waits until it is ready. It ends with the test, and a test that has
// failed shows its log.
func Start(t testing.TB, config Config) *Node {
	t.Helper()
	node, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if node.Close(); t.Failed() {
			t.Logf("the node's log:\n%s", node.Log())
		}
	})
	return node
}

// New is [Start] for TestMain and examples. Call Close at the end.
func New(config Config) (*Node, error) {
	directory, err := os.MkdirTemp("", "handfast-")
	if err != nil {
		return nil, err
	}
	n := &Node{URL: "http://127.0.0.1:0", config: config, directory: directory}
	n.http = &http.Transport{MaxIdleConnsPerHost: 256}
	if err = n.Restart(); err == nil {
		n.Client, err = handfast.New(handfast.Config{
			URL: n.URL, Edition: config.Edition, Token: config.Token, Transport: n.http,
		})
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// Worker starts a worker, which stops with the test and cancels the functions that still run.
// It logs to the test, unless the settings have a Logger.
func (n *Node) Worker(
	t testing.TB, config handfast.WorkerConfig, sagas ...handfast.AnySaga,
) *handfast.Worker {
	t.Helper()
	config.Logger = cmp.Or(config.Logger, slog.New(slog.NewTextHandler(t.Output(), nil)))
	worker := n.Client.Worker(config, sagas...)
	if err := worker.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// The test's context is done by now.
		if err := worker.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return worker
}

// Close ends the node and deletes its data. Wait for outcomes first: it finishes nothing more.
func (n *Node) Close() {
	n.Kill()
	_ = os.RemoveAll(n.directory)
}

// Kill ends the node as a crash would. Its data stays.
func (n *Node) Kill() {
	if n.process != nil {
		_ = n.process.Kill()
		<-n.ended
		n.process = nil
	}
	n.http.CloseIdleConnections()
}

// Restart kills the node if it runs, starts it with the same data and address, and waits until it
// is ready.
func (n *Node) Restart() (err error) {
	n.Kill()
	ctx, cancel := context.WithTimeout(context.Background(), startWithin)
	defer cancel()
	if err := n.spawn(ctx); err != nil {
		return err
	}
	if n.transport, err = transport.New(n.URL, n.config.Token, startWithin, n.http); err != nil {
		return err
	}
	ready := n.transport.Do(ctx, transport.Request{Method: "GET", Path: "/readyz"})
	if !ready.IsSuccess() {
		return fmt.Errorf("the node is not ready: %s\n%s", ready.Why, n.Log())
	}
	return nil
}

// Log returns the last 200 lines of the node's log.
func (n *Node) Log() string {
	n.logMu.Lock()
	defer n.logMu.Unlock()
	return strings.Join(n.log, "\n")
}

// Advance skips time for all transactions, and returns once the timers that are due have fired.
func (n *Node) Advance(ctx context.Context, by time.Duration) error {
	_, err := n.advance(ctx, by)
	return err
}

func (n *Node) advance(ctx context.Context, by time.Duration) (clock wire.ClockTime, _ error) {
	body := wire.AdvanceClock{By: by.Milliseconds()}
	// One attempt, because a second would skip twice.
	request := transport.Request{
		Method: "POST", Path: "/v1/clock:advance", Body: body,
		NodeTime: startWithin, Timeout: transport.OneRound,
	}
	response := n.transport.Do(ctx, request)
	if !response.IsSuccess() {
		return clock, fmt.Errorf("the clock was not advanced: %s", response.Why)
	}
	err := wire.Decode(response.Body, &clock)
	return clock, err
}

func (n *Node) command() *exec.Cmd {
	args := []string{"serve", "--json", "--test-clock", "--listen", n.URL[len("http://"):]}
	args = append(args, "--data-dir", filepath.Join(n.directory, "data"))
	for name, address := range n.config.Resources {
		args = append(args, "--resource", name+"="+address)
	}
	for key, value := range n.config.Settings {
		args = append(args, "--set", key+"="+value)
	}
	binary := cmp.Or(n.config.Binary, os.Getenv("HANDFAST_BINARY"), "handfast")
	command := exec.Command(binary, args...)
	// The developer's own settings must not lead a test to real databases.
	isOwn := func(variable string) bool { return strings.HasPrefix(variable, "HANDFAST_") }
	command.Env = append(slices.DeleteFunc(os.Environ(), isOwn), n.config.Env...)
	return command
}

func (n *Node) spawn(ctx context.Context) error {
	command := n.command()
	output, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	command.Stderr, command.SysProcAttr = command.Stdout, endsWithParent()
	started, address, ended := make(chan error), make(chan string, 1), make(chan struct{})
	go func() {
		defer close(ended)
		// For Linux, the parent is the thread that has started the process.
		runtime.LockOSThread()
		err := command.Start()
		if started <- err; err == nil {
			n.follow(output, address)
			_ = command.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("%w: install Handfast, or set HANDFAST_BINARY", err)
	}
	n.process, n.ended = command.Process, ended
	select {
	case n.URL = <-address:
		return nil
	case <-ended:
	case <-ctx.Done():
	}
	return fmt.Errorf("the node did not start:\n%s", n.Log())
}

// follow keeps the log until it ends, and reports the address in it.
func (n *Node) follow(output io.Reader, address chan string) {
	for reader := bufio.NewReader(output); ; {
		line, err := reader.ReadString('\n')
		n.logMu.Lock()
		n.log = append(n.log[max(0, len(n.log)-logLinesMax+1):], strings.TrimSpace(line))
		n.logMu.Unlock()
		if found := listening.FindStringSubmatch(line); found != nil && len(address) == 0 {
			address <- found[1]
		}
		if err != nil {
			return
		}
	}
}
