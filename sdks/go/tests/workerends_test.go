package tests

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

// With this variable, the test program is a worker. It has the node's address, the name of the
// saga, and its resource.
const workerVariable = "TEST_WORKER"

func oneStep(
	name, workers string, do func(context.Context, *orderCall) (string, error),
) (*handfast.Saga[order], handfast.Output[order, string]) {
	saga := handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1, Workers: workers})
	return saga, handfast.WorkerStep(saga, branch{Name: "a"}, do, nil)
}

// runWorkerProgram has a function that returns when the standard input ends.
func runWorkerProgram(arguments []string) {
	released := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(released)
	}()
	saga, _ := oneStep(arguments[1], arguments[2],
		func(ctx context.Context, call *orderCall) (string, error) {
			log.Print("it runs with ", call.Key)
			select {
			case <-released:
				return "from the program", nil
			case <-ctx.Done():
				return "", ctx.Err()
			}
		})
	client := must(handfast.New(handfast.Config{URL: arguments[0]}))
	must(0, client.Worker(handfast.WorkerConfig{}, saga).Run(context.Background()))
}

type workerProgram struct {
	*exec.Cmd
	input io.Closer
	lines logLines
}

func startWorkerProgram(t *testing.T, name, workers string) workerProgram {
	command := exec.CommandContext(t.Context(), must(os.Executable()))
	command.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0",
		workerVariable+"="+strings.Join([]string{node.URL, name, workers}, " "))
	program := workerProgram{command, must(command.StdinPipe()), make(logLines, 1000)}
	output, logEnd, err := os.Pipe()
	command.Stderr = must(logEnd, err)
	must(0, errors.Join(command.Start(), logEnd.Close()))
	go func() {
		defer output.Close()
		for scanner := bufio.NewScanner(output); scanner.Scan(); {
			program.lines <- scanner.Text()
		}
		close(program.lines)
	}()
	program.lines.await("the worker has started")
	return program
}

func TestACallerThatGivesUpSeesTheLastError(t *testing.T) {
	name := rand.Text()
	saga, _ := oneStep(name, "workers", func(context.Context, *orderCall) (string, error) {
		return "", errors.New("no such card")
	})
	config, _ := loggedWorker()
	node.Worker(t, config, saga)
	must(saga.Start(t.Context(), hf, name, order{}))
	var err error
	for within := 20 * time.Millisecond; !strings.Contains(fmt.Sprint(err), "no such card"); {
		if within *= 2; within > time.Minute {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), within)
		_, err = hf.Wait(ctx, name)
		cancel()
	}
}

func TestASignalLetsFunctionsFinishAndASecondCancelsThem(t *testing.T) {
	for signals, expected := range map[int]string{1: "from the program", 2: "from the next"} {
		name := rand.Text()
		saga, output := oneStep(name, "workers", returning("from the next"))
		program := startWorkerProgram(t, name, "workers")
		must(saga.Start(t.Context(), hf, name, order{}))
		program.lines.await("it runs")
		must(0, program.Process.Signal(syscall.SIGTERM))
		program.lines.await("takes no more calls")
		later := must(saga.Start(t.Context(), hf, "", order{}))
		if signals == 1 {
			must(0, program.input.Close())
		} else {
			must(0, program.Process.Signal(os.Interrupt))
			program.lines.await(handfast.ErrWorkerStopped.Error())
		}
		check(t, program.Wait() == nil, signals)
		node.Worker(t, quietWorker, saga)
		check(t, must(output.From(must(hf.Wait(t.Context(), name)))) == expected, signals)
		check(t, must(output.From(must(hf.Wait(t.Context(), later)))) == "from the next", signals)
	}
}

func TestAKilledWorkerLosesNothingAndAPausedOneIsToldOfItsLoss(t *testing.T) {
	for _, signal := range []os.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		name := rand.Text()
		saga, key := oneStep(name, "short",
			func(_ context.Context, call *orderCall) (string, error) { return call.Key, nil })
		program := startWorkerProgram(t, name, "short")
		must(saga.Start(t.Context(), hf, name, order{}))
		line := program.lines.await("it runs")
		must(0, program.Process.Signal(signal))
		node.Worker(t, quietWorker, saga)
		found := must(key.From(must(hf.Wait(t.Context(), name))))
		check(t, strings.HasSuffix(line, " "+found) && len(found) == 36, line)
		if signal == syscall.SIGSTOP {
			must(0, program.Process.Signal(syscall.SIGCONT))
			program.lines.await(handfast.ErrCallLost.Error())
			must(0, program.Process.Kill())
		}
		_ = program.Wait()
	}
}

func TestStopWaitsForTheDeliveriesOfADecidedRun(t *testing.T) {
	name := rand.Text()
	saga, _ := oneStep(name, "", returning(""))
	var delivered atomic.Int32
	handfast.WorkerDelivery(saga, branch{Name: "b", ForEach: "[1, 2, 3, 4]"},
		func(context.Context, *orderCall) error {
			delivered.Add(1)
			return nil
		})
	worker := node.Worker(t, quietWorker, saga)
	must(saga.Run(t.Context(), hf, name, order{}))
	check(t, worker.Stop(t.Context()) == nil && delivered.Load() == 4, delivered.Load())
}

func TestTheGraceEndsFunctions(t *testing.T) {
	began, seen, name := make(chan struct{}), make(chan error, 1), rand.Text()
	saga, _ := oneStep(name, "", func(ctx context.Context, _ *orderCall) (string, error) {
		close(began)
		<-ctx.Done()
		seen <- context.Cause(ctx)
		return "all the same", nil
	})
	config := quietWorker
	config.Grace = time.Millisecond
	worker := node.Worker(t, config, saga)
	must(saga.Start(t.Context(), hf, name, order{}))
	<-began
	check(t, worker.Stop(t.Context()) == nil && <-seen == handfast.ErrWorkerStopped)
	must(hf.Wait(t.Context(), name))
}

func TestAStepOutlivesTheNodeAndAWorkerEndsWithoutItsRights(t *testing.T) {
	tokens := map[string]string{"operate": rand.Text(), "write": rand.Text(), "read": rand.Text()}
	config := handfasttest.Config{Token: tokens["operate"], Settings: map[string]string{}}
	for role, token := range tokens {
		config.Settings["auth.tokens."+role+".role"] = role
		config.Settings["auth.tokens."+role+".token_env"] = role
		config.Env = append(config.Env, role+"="+token)
	}
	own, file := handfasttest.Start(t, config), filepath.Join(t.TempDir(), "token")
	useToken := func(role string) { must(0, os.WriteFile(file, []byte(tokens[role]), 0o600)) }
	useToken("operate")
	client := must(handfast.New(handfast.Config{URL: own.URL, TokenFile: file}))
	var runs atomic.Int32
	began, release := make(chan struct{}, 9), make(chan struct{})
	saga, output := oneStep("long", "", func(ctx context.Context, c *orderCall) (string, error) {
		if began <- struct{}{}; c.GID == "cancelled" {
			<-ctx.Done()
			return "", ctx.Err()
		}
		<-release
		return fmt.Sprint(runs.Add(1)), ctx.Err()
	})
	own.Kill()
	settings, lines := loggedWorker()
	ended := make(chan error)
	go func() { ended <- client.Worker(settings, saga).Run(t.Context()) }()
	lines.await("waits for the node")
	must(0, own.Restart())
	lines.await("has started")

	useToken("write")
	must(saga.Start(t.Context(), client, "cancelled", order{}))
	<-began
	must(0, client.Cancel(t.Context(), "cancelled", ""))
	lines.await(handfast.ErrRunAborted.Error())
	result := make(chan handfast.Result)
	go func() { result <- must(saga.Run(t.Context(), client, "kept", order{})) }()
	<-began
	own.Kill()
	lines.await("waits for the node")
	must(0, own.Restart())
	lines.await("has reached the node")
	close(release)
	check(t, must(output.From(<-result)) == "1" && len(began) == 0)

	useToken("read")
	problem, ok := errors.AsType[*handfast.ProblemError](<-ended)
	check(t, ok && problem.Status == 403, problem)
}
