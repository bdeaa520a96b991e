package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net/http"
	"os"
	"strings"
	"time"

	"handfast"
)

type codeSaga struct {
	Name        string
	Version     int
	Edition     int
	Deadline    int64 `json:"deadline_ms"`
	Branches    []object
	Input       any
	InWorkers   bool   `json:"in_workers"`
	OnExhausted string `json:"on_exhausted"`
	Queue       handfast.QueueOptions
}

var worker *handfast.Worker

type order struct {
	Note  string   `json:"note"`
	Count int      `json:"count"`
	Price string   `json:"price"`
	Lines []string `json:"lines"`
}

type (
	sagaCall = handfast.SagaCall[order]
	output   = handfast.Output[order, any]
)

// sagaDeclaration is a saga, and the outputs of its branches so far.
type sagaDeclaration struct {
	*handfast.Saga[order]
	hook      string
	version   int
	inWorkers bool
	outputs   map[string]output
	lists     map[string]bool
	client    *handfast.Client
}

// hookedFunction asks the scenario what to do.
type hookedFunction struct {
	saga    *sagaDeclaration
	branch  handfast.Branch
	needs   []any
	hasUndo bool
}

func (c *command) config(saga codeSaga) handfast.SagaConfig {
	config := handfast.SagaConfig{
		Name: saga.Name, Version: saga.Version, Edition: saga.Edition, Deadline: ms(saga.Deadline),
		InputSchema: saga.Input, OnExhausted: saga.OnExhausted, Queue: saga.Queue,
	}
	if !saga.InWorkers {
		config.Resource, config.Prefix = "service", c.Prefix
	}
	return config
}

func (c *command) declare(saga codeSaga) *handfast.Saga[order] {
	declared := &sagaDeclaration{
		handfast.NewSaga[order](c.config(saga)), c.Hook, saga.Version, saga.InWorkers,
		map[string]output{}, map[string]bool{}, c.client(connections),
	}
	// A pool connects only when it is used.
	db := databaseAt(cmp.Or(c.Database, "postgres://127.0.0.1/unused"))
	for _, fields := range saga.Branches {
		name := fields["name"].(string)
		declared.lists[name] = fields["for_each"] != nil
		kind, isFunction := fields["function"].(string)
		if fields["kind"] == "wait" && fields["undo"] == true {
			kind, isFunction = "wait", true
			fields["needs"] = []any{name}
		}
		if !isFunction {
			declared.outputs[name] = handfast.AddBranch[any](declared.Saga, branchOf(fields, false))
			continue
		}
		hooked := hookedFunction{saga: declared, hasUndo: fields["undo"] == true}
		hooked.needs, _ = fields["needs"].([]any)
		timeout, _ := fields["timeout"].(string)
		for _, own := range []string{"function", "needs", "undo", "timeout"} {
			delete(fields, own)
		}
		hooked.branch = branchOf(fields, false)
		hooked.branch.Timeout = timeoutOf(timeout)
		db.addFunction(declared, kind, hooked)
	}
	return declared.Saga
}

// timeoutOf stands for the application, because the SDK takes no texts of durations. For a text
// that it cannot read, it returns a negative time, which the SDK refuses.
func timeoutOf(text string) time.Duration {
	timeout, err := time.ParseDuration(cmp.Or(text, "0"))
	if err != nil {
		return -1
	}
	return timeout
}

func (d typedDatabase[T]) addFunction(saga *sagaDeclaration, kind string, f hookedFunction) {
	var needs []handfast.Need
	for _, name := range f.needs {
		needs = append(needs, saga.outputs[name.(string)])
	}
	do := func(ctx context.Context, db T, call *sagaCall) (any, error) {
		return f.run(ctx, d.sessionOf(db), call, object{"call": "do"})
	}
	switch name := f.branch.Name; kind {
	case "transaction":
		undo := func(ctx context.Context, db T, call *sagaCall, output any) error {
			_, err := f.run(ctx, d.sessionOf(db), call, object{"call": "undo", "output": output})
			return err
		}
		if !f.hasUndo {
			undo = nil
		}
		saga.outputs[name] =
			handfast.TransactionStep(saga.Saga, d.Database, f.branch, do, undo, needs...)
	case "external":
		do := func(ctx context.Context, call *sagaCall) (any, error) {
			return f.run(ctx, session{}, call, object{"call": "do"})
		}
		undo := func(ctx context.Context, call *sagaCall, output *any) error {
			_, err := f.run(ctx, session{}, call, object{"call": "undo", "output": output})
			return err
		}
		if !f.hasUndo {
			undo = nil
		}
		if saga.inWorkers {
			saga.outputs[name] = handfast.WorkerStep(saga.Saga, f.branch, do, undo, needs...)
			return
		}
		saga.outputs[name] =
			handfast.ExternalStep(saga.Saga, d.Database, f.branch, do, undo, needs...)
	case "wait":
		undo := func(ctx context.Context, db T, call *sagaCall, signal any) error {
			_, err := f.run(ctx, d.sessionOf(db), call, object{"call": "undo", "output": signal})
			return err
		}
		saga.outputs[name] = handfast.WaitWithUndo(saga.Saga, d.Database, f.branch, undo)
	default:
		if strings.HasSuffix(kind, "abort") {
			f.branch.When = "aborted"
		}
		deliver := func(ctx context.Context, db T, call *sagaCall) error {
			_, err := do(ctx, db, call)
			return err
		}
		handfast.Delivery(saga.Saga, d.Database, f.branch, deliver, needs...)
	}
}

func (f hookedFunction) describe(call *sagaCall, given object) []byte {
	outputs := object{}
	for _, need := range f.needs {
		name := need.(string)
		if f.saga.lists[name] {
			outputs[name], _ = f.saga.outputs[name].List(call)
		} else {
			outputs[name], _ = f.saga.outputs[name].Get(call)
		}
	}
	given["version"], given["step"], given["outputs"] = f.saga.version, f.branch.Name, outputs
	given["gid"], given["key"], given["input"] = call.GID, call.Key, call.Input
	if given["reason"] = call.Reason; f.branch.ForEach != "" {
		var item any
		must(call.Item(&item))
		given["item"], given["index"] = item, call.Index
	}
	body, err := json.Marshal(given)
	must(err)
	return body
}

// faults are the fields of a hook's response that make a worker sick.
type faults struct {
	Block    int64 `json:"block_ms"`
	Hang     string
	Exit     bool
	AwaitRun string `json:"await_run"`

	StartChild *struct{ Saga, GID string } `json:"start_child"`
}

func (f faults) inject(ctx context.Context, hf *handfast.Client) (err error) {
	time.Sleep(ms(f.Block))
	if f.Hang != "" {
		err = get(f.Hang)
	}
	if f.Exit {
		os.Exit(1)
	}
	if err == nil && f.AwaitRun != "" {
		_, err = hf.Wait(ctx, f.AwaitRun)
	}
	if child := f.StartChild; err == nil && child != nil {
		_, err = hf.StartSaga(ctx, handfast.SagaRun{Name: child.Saga, GID: child.GID})
	}
	return err
}

func (f hookedFunction) run(
	ctx context.Context, db session, call *sagaCall, given object,
) (any, error) {
	client := &http.Client{Transport: connections}
	response, err := client.Post(f.saga.hook, "", bytes.NewReader(f.describe(call, given)))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var told struct {
		faults
		SQL            []string
		Pause, End     string
		Refuse, Output json.RawMessage
		Status         int
		Fail, Later    bool
		Swallow        bool
		BadOutput      bool   `json:"bad_output"`
		RetryLater     *int64 `json:"retry_later_ms"`
	}
	must(json.NewDecoder(response.Body).Decode(&told))
	if db.exec != nil {
		err = db.execAll(ctx, told.SQL, told.Swallow)
	}
	switch told.End {
	case "commit":
		_ = db.commit(ctx)
	case "rollback":
		_ = db.rollback(ctx)
	}
	if err == nil {
		err = told.inject(ctx, f.saga.client)
	}
	if err == nil && told.Pause != "" {
		err = get(told.Pause)
	}
	switch {
	case err != nil:
		return nil, err
	case told.RetryLater != nil:
		return nil, handfast.RetryLater(ms(*told.RetryLater))
	case told.Refuse != nil:
		return nil, handfast.Refuse(told.Refuse)
	case told.Fail:
		return nil, fail(told.Status)
	case told.Later:
		return nil, handfast.ErrLater
	case told.BadOutput:
		return math.NaN(), nil
	case told.Output == nil:
		return nil, nil
	}
	return told.Output, nil
}

func (c *command) sagas() (*handfast.Sagas, error) {
	config := handfast.ServiceConfig{Unsigned: true}
	if c.Secret != "" {
		config = handfast.ServiceConfig{Secrets: []string{c.Secret}}
	}
	service, err := handfast.NewService(config)
	must(err)
	return service.Sagas(c.declareAll()...)
}

func (c *command) declareAll() (all []handfast.AnySaga) {
	for _, saga := range c.Sagas {
		all = append(all, c.declare(saga))
	}
	return all
}

func (c *command) codeDefinition(context.Context, *handfast.Client) (any, error) {
	definition, err := c.declare(c.Sagas[0]).Definition()
	return object{"definition": definition}, err
}

func (c *command) codeServe(ctx context.Context, _ *handfast.Client) (any, error) {
	sagas, err := c.sagas()
	if err != nil {
		return nil, err
	}
	return c.listen(ctx, recovering(sagas, http.StatusOK))
}

func (c *command) codeRegister(ctx context.Context, hf *handfast.Client) (any, error) {
	sagas, err := c.sagas()
	if err != nil {
		return nil, err
	}
	newer, err := sagas.Register(ctx, hf)
	return object{"newer": append([]handfast.UnservedRuns{}, newer...)}, err
}

func (c *command) codeStart(ctx context.Context, hf *handfast.Client) (any, error) {
	// The type `order` could not hold an input that does not fit.
	saga := handfast.NewSaga[any](c.config(c.Sagas[0])).WithDelay(ms(c.Delay))
	gid, err := saga.Start(ctx, hf, c.GID, c.Input)
	return object{"started": gid}, err
}

func (c *command) codeRun(ctx context.Context, hf *handfast.Client) (any, error) {
	result, err := handfast.NewSaga[any](c.config(c.Sagas[0])).Run(ctx, hf, c.GID, c.Input)
	return shown(result, err, stepsOf(result.GID, err)...)
}

func (c *command) codeWork(ctx context.Context, hf *handfast.Client) (any, error) {
	config := handfast.WorkerConfig{
		Concurrency: c.Concurrency, Grace: ms(c.Grace),
		RemoveBarrierRowsAfter: ms(c.RemoveRowsAfter),
	}
	worker = hf.Worker(config, c.declareAll()...)
	return object{"working": true}, worker.Start(ctx)
}

func (c *command) codeStop(ctx context.Context, _ *handfast.Client) (any, error) {
	return object{"working": false}, worker.Stop(ctx)
}

func (c *command) codeErase(ctx context.Context, hf *handfast.Client) (any, error) {
	request := handfast.EraseRequest{GID: c.GID, Reason: "on request"}
	if c.GID == "" {
		request.Labels = handfast.Labels{"customer": c.Name}
	}
	erasure, err := hf.Erase(ctx, request)
	unfinished := []string{}
	for gid := range erasure.Unfinished {
		unfinished = append(unfinished, gid)
	}
	return object{"erased": erasure.Erased, "unfinished": unfinished}, err
}

func (c *command) codeList(ctx context.Context, hf *handfast.Client) (any, error) {
	var gids []string
	for run, err := range hf.ListRuns(ctx, handfast.RunFilter{Saga: c.Name}) {
		if err != nil {
			return nil, err
		}
		gids = append(gids, run.GID)
	}
	return object{"gids": gids}, nil
}
