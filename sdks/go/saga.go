package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"handfast/internal/limits"
	"handfast/internal/schema"
	"handfast/internal/values"
	"handfast/internal/wire"
)

// SagaPrefix is the path below which the functions of sagas are served by default.
const SagaPrefix = "/handfast/sagas"

const (
	// The default time for all attempts of a step on the route.
	functionWithin = 15 * time.Minute
	// The resource of workers that every node has.
	defaultWorkers = "workers"

	headerMarkedRoute = "Handfast-Marked-Route"
)

var (
	sagaName   = regexp.MustCompile(fmt.Sprintf(`^[\w.-]{1,%d}$`, limits.NameBytesMax))
	prefixForm = regexp.MustCompile(`^(/\.*[\w~-][\w.~-]*)+$`)
)

// SagaConfig has the settings of one version of a saga in code.
type SagaConfig struct {
	Name string `api:"name"`
	// Version counts from 1. Raise it when you change the branches, their needs or their types.
	Version int `api:"version"`
	// Edition has no effect. If it is set, it must be 2027.
	Edition int `api:"edition"`
	// Resource is the name under which the node knows this service, whose route it then calls.
	// Without a Resource, the functions run in a [Worker].
	Resource string `api:"-"`
	// Workers names the resource of a team's own workers. The default is "workers".
	Workers string `api:"-"`
	// Prefix replaces [SagaPrefix].
	Prefix      string `api:"-"`
	Description string `api:"description"`
	// InputSchema replaces the JSON Schema that is derived from the input's type.
	InputSchema any           `api:"input"`
	Deadline    time.Duration `api:"deadline_ms"`
	Timeout     time.Duration `api:"timeout_ms"`
	Locks       []Template    `api:"locks"`
	LockWait    time.Duration `api:"lock_wait_ms"`
	Isolation   string        `api:"isolation"`
	// OnExhausted is what follows when a step has used up its retries: "pause", which is the
	// default and waits for an operator, or "abort". See [PausedError].
	OnExhausted string `api:"-"`
	// ReleaseLocks is "at_end", which is the default, or "before_deliveries".
	ReleaseLocks string `api:"-"`
	// Labels give each run its [Labels], from templates over `input` and `gid`.
	Labels map[string]Template `api:"labels"`
	// Queue limits how many runs have begun at once. Further runs are queued.
	Queue QueueOptions `api:"queue"`
}

// Saga is one version of a saga whose steps are functions, and whose input has the type In.
// [TransactionStep], [ExternalStep], [WorkerStep], [Delivery], [WorkerDelivery], [WaitWithUndo],
// [WorkerWaitWithUndo] and [AddBranch] each append a branch.
// A mistake in them is reported when the saga is served, run or printed.
//
// If In has a method Validate() error, it is called before a run starts and before each function.
type Saga[In any] struct {
	*declaration
	startLabels *Labels
	startDelay  time.Duration
}

// AnySaga is a [Saga] with any input.
type AnySaga interface{ declared() *declaration }

// declaration is a saga without its types.
type declaration struct {
	config    SagaConfig
	inputType reflect.Type
	branches  []Branch
	functions map[string]function
	mistakes  []error
	// It is set once the saga is served, since a later branch would be missing at the node.
	isSealed atomic.Bool
	// It has a warningKey for each warning that has been logged.
	warnings sync.Map
}

// function answers the calls of one branch.
type function struct {
	answerOnRoute  func(*ServiceCall) (settled, error)
	answerInWorker func(context.Context, *ServiceCall) (workerAnswer, error)
	// The application's functions, whose place in the source a failure shows.
	do, undo            any
	hasUndo, isExternal bool
	output              *reference
	// The limit of its dos in a worker, or 0.
	concurrency int
	// The database in which a worker keeps the barrier, or nil.
	database barrierTable
}

// given returns the application's function for a kind of call, "do" or "undo".
func (f function) given(kind string) any {
	if kind == "undo" {
		return f.undo
	}
	return f.do
}

// NewSaga begins the declaration of a saga.
func NewSaga[In any](config SagaConfig) *Saga[In] {
	if config.InputSchema == nil {
		config.InputSchema = schema.Of(reflect.TypeFor[In]())
	}
	if len(config.Labels) == 0 {
		// The definition must stay the one that was stored without labels.
		config.Labels = nil
	}
	d := &declaration{config: config, functions: map[string]function{}}
	if err := checkEdition(config.Edition); err != nil {
		d.mistake("%v", err)
	}
	d.config.Edition = edition
	d.inputType = reflect.TypeFor[In]()
	d.checkName(config.Name)
	d.checkType(d.inputType, "input")
	d.checkChoice("OnExhausted", config.OnExhausted, "abort", "pause")
	d.checkChoice("ReleaseLocks", config.ReleaseLocks, "at_end", "before_deliveries")
	d.checkQueue()
	if config.Version < 1 {
		d.mistake("it needs a Version from 1")
	}
	if d.isInWorkers() {
		if d.config.Workers = cmp.Or(config.Workers, defaultWorkers); config.Prefix != "" {
			d.mistake("Prefix is for a route: give the Resource of this service, or remove it")
		}
		return &Saga[In]{declaration: d}
	}
	if config.Workers != "" {
		d.mistake("its functions run either at a Resource or in Workers: remove one of the two")
	}
	d.config.Prefix = cmp.Or(config.Prefix, SagaPrefix)
	if !prefixForm.MatchString(d.config.Prefix) {
		d.mistake("Prefix must be a path such as %s", SagaPrefix)
	}
	return &Saga[In]{declaration: d}
}

func (d *declaration) isInWorkers() bool { return d.config.Resource == "" }

func (d *declaration) resource() string { return cmp.Or(d.config.Resource, d.config.Workers) }

func (d *declaration) declared() *declaration { return d }

func (d *declaration) label() string {
	return fmt.Sprintf("%s@%d", d.config.Name, d.config.Version)
}

// markedRoute tells the node that only responses with Handfast-Answer are results of the functions.
// It is no part of the definition, so that an upgrade of the SDK needs no new version of the saga.
func (d *declaration) markedRoute() http.Header {
	if d.isInWorkers() {
		return nil
	}
	return http.Header{headerMarkedRoute: {d.config.Prefix}}
}

func (d *declaration) mistake(format string, args ...any) {
	d.mistakes = append(d.mistakes, mistake("saga %s: %s", d.label(), fmt.Sprintf(format, args...)))
}

func (d *declaration) checkName(name string) {
	if !sagaName.MatchString(name) || name == "." || name == ".." {
		d.mistake("the name `%s` must be 1 to 64 letters, digits and . _ -", name)
	}
}

func (d *declaration) checkChoice(field, value string, choices ...string) {
	if value != "" && !slices.Contains(choices, value) {
		d.mistake("%s is `%s`: use %s", field, value, strings.Join(choices, " or "))
	}
}

func (d *declaration) checkType(t reflect.Type, name string) {
	if err := values.Check(t, name); err != nil {
		d.mistake("%v", err)
	}
}

// lists returns the ForEach and the If of each branch that has items.
func (d *declaration) lists() (expressions []string) {
	for _, branch := range d.branches {
		if branch.ForEach != "" {
			expressions = append(expressions, branch.ForEach+" "+branch.If)
		}
	}
	return expressions
}

// conditions returns each If, Require and ForEach.
func (d *declaration) conditions() (expressions []string) {
	for _, branch := range d.branches {
		expressions = append(expressions, branch.If, branch.Require.That, branch.ForEach)
	}
	return expressions
}

// followsFunction reports whether a function has accepted the input in every run that reaches a
// branch, which is not added yet.
func (d *declaration) followsFunction(branch Branch) bool {
	return slices.ContainsFunc(d.branches, func(earlier Branch) bool {
		_, isFunction := d.functions[earlier.Name]
		alwaysRuns := earlier.If == "" && earlier.ForEach == "" && earlier.OnRefusal != "continue"
		isBefore := branch.After == nil || slices.Contains(branch.After, earlier.Name)
		return isFunction && earlier.Kind == Step && alwaysRuns && isBefore
	})
}

func (d *declaration) has(name string) bool {
	return slices.ContainsFunc(d.branches, func(branch Branch) bool { return branch.Name == name })
}

func (d *declaration) add(branch Branch) {
	if d.isSealed.Load() {
		panic(mistake("saga %s: `%s` is added after the saga was served", d.label(), branch.Name))
	}
	if d.checkName(branch.Name); d.has(branch.Name) {
		d.mistake("two branches are named `%s`", branch.Name)
	}
	d.checkChoice("OnExhausted of `"+branch.Name+"`", branch.OnExhausted, "abort", "pause")
	if branch.OnExhausted != "" && branch.Kind != Step {
		d.mistake("`%s` is no step: remove its OnExhausted", branch.Name)
	}
	d.checkUndoOfWait(branch)
	d.branches = append(d.branches, branch)
}

// routeOf returns the call of any saga's function that is served where those of this saga are.
func (d *declaration) routeOf(saga string, version int, step string) string {
	if d.isInWorkers() {
		return fmt.Sprintf("RUN /%s/%d/%s", saga, version, step)
	}
	return fmt.Sprintf("POST %s/%s/%d/%s", d.config.Prefix, saga, version, step)
}

// addFunction adds the branch that all SDKs build for a function.
func (d *declaration) addFunction(branch Branch, kind Kind, needs []Need, served function) {
	own := []any{branch.Resource, branch.Kind, branch.Do, branch.Undo, branch.Message, branch.SQL}
	if slices.ContainsFunc(own, func(field any) bool { return !reflect.ValueOf(field).IsZero() }) {
		d.mistake("`%s` is a function, so it has no Resource, Kind or calls", branch.Name)
	}
	if served.hasUndo && branch.NoReturn {
		d.mistake("the undo of `%s` would never run: remove it", branch.Name)
	}
	route := d.routeOf(d.config.Name, d.config.Version, branch.Name)
	branch.Resource, branch.Kind = d.resource(), kind
	branch.Do = Call{Route: Template(route), Body: d.bodyOf(branch, needs)}
	if served.hasUndo {
		branch.Undo = branch.Do
	}
	if d.isInWorkers() {
		served.concurrency = branch.Concurrency
		d.adaptToWorkers(&branch, served)
	} else if kind == Step {
		// Long enough for a restart or a rolling deployment, which the node's 30 s are not.
		branch.Retry.Attempts = cmp.Or(branch.Retry.Attempts, 10)
		branch.Retry.Within = cmp.Or(branch.Retry.Within, functionWithin)
	}
	d.add(branch)
	d.functions[branch.Name] = served
}

// adaptToWorkers adds no default, because the node has those for workers.
func (d *declaration) adaptToWorkers(branch *Branch, served function) {
	if (branch.Timeout != 0 && branch.Retry.Call != 0) ||
		(branch.UndoTimeout != 0 && branch.UndoRetry.Call != 0) {
		d.mistake("`%s` has a timeout twice: remove the Call of its retries", branch.Name)
	}
	branch.Retry.Call = cmp.Or(branch.Timeout, branch.Retry.Call)
	if served.hasUndo {
		branch.UndoRetry.Call = cmp.Or(branch.UndoTimeout, branch.UndoRetry.Call, branch.Timeout)
	} else if branch.UndoTimeout != 0 {
		d.mistake("`%s` has no undo: remove its UndoTimeout", branch.Name)
	}
	branch.Timeout, branch.UndoTimeout = 0, 0
	if branch.Concurrency < 0 || branch.Concurrency > leasesMax {
		d.mistake("the Concurrency of `%s` must be from 1 to %d", branch.Name, leasesMax)
	}
	branch.Concurrency = 0
	if served.hasUndo && served.isExternal {
		// No barrier keeps the output, so the node sends it.
		body := maps.Clone(branch.Do.Body.(object))
		body["output"] = Template("{{" + outputExpression(branch.Name) + "?}}")
		branch.Undo.Body = body
	}
}

func outputExpression(branch string) string {
	if strings.Contains(branch, ".") {
		return `outputs["` + branch + `"]`
	}
	return branch
}

func (d *declaration) bodyOf(branch Branch, needs []Need) object {
	body, outputs := object{"input": Template("{{input}}")}, object{}
	for _, need := range needs {
		needed := need.reference()
		name, expression := needed.name, outputExpression(needed.name)
		if needed.saga != d || needed.isDelivery {
			d.mistake("`%s` needs an output that no earlier branch of this saga has", branch.Name)
		}
		// The stored definitions of routes have no `?` after a name with a dot.
		if branch.When == "aborted" && (expression == name || d.isInWorkers()) {
			expression += "?"
		}
		outputs[name] = Template("{{" + expression + "}}")
		body["outputs"] = outputs
	}
	if branch.ForEach != "" {
		body["item"], body["index"] = Template("{{item}}"), Template("{{index}}")
	}
	if branch.When == "aborted" {
		body["reason"] = Template("{{reason}}")
	}
	return body
}

// Definition returns the ordinary definition that the node stores, and `handfast saga test` reads.
func (s *Saga[In]) Definition() (json.RawMessage, error) {
	definition, err := s.definition()
	if err = cmp.Or(err, s.checkExplicitForms()); err != nil {
		return nil, err
	}
	return definition, nil
}

func (d *declaration) definition() (json.RawMessage, error) {
	if err := errors.Join(d.mistakes...); err != nil {
		return nil, err
	}
	fields, err := encoder{isDefinition: true}.encode(d.config)
	if err != nil {
		return nil, err
	}
	branches := make([]object, len(d.branches))
	defaults := wire.Defaults{
		OnExhausted: d.config.OnExhausted, ReleaseLocks: d.config.ReleaseLocks,
		Steps: map[string]wire.StepOptions{},
	}
	for at, branch := range d.branches {
		options := wire.StepOptions{OnExhausted: branch.OnExhausted}
		if branch.Limit != (StepLimit{}) {
			options.Limit = new(wire.StepLimit(branch.Limit))
		}
		if options != (wire.StepOptions{}) {
			defaults.Steps[branch.Name] = options
		}
		branch.OnExhausted = ""
		branch.Limit = StepLimit{}
		if branches[at], err = (encoder{isDefinition: true}).encode(branch); err != nil {
			return nil, fmt.Errorf("%w, in `%s` of saga %s", err, branch.Name, d.label())
		}
	}
	fields[wire.FieldSagaDefinitionBranches] = branches
	if defaults.OnExhausted != "" || defaults.ReleaseLocks != "" || len(defaults.Steps) > 0 {
		fields[wire.FieldSagaDefinitionDefaults] = defaults
	}
	return json.Marshal(fields)
}

// WithLabels returns the same saga, whose [Saga.Run], [Saga.Start] and [Saga.StartIn] send these
// labels. Each replaces the definition's label of its name.
func (s *Saga[In]) WithLabels(labels Labels) *Saga[In] {
	labelled := *s
	labelled.startLabels = new(maps.Clone(labels))
	return &labelled
}

// Run is [Client.RunSaga] with the version that the saga has here. A repeated gid gets the run
// that exists, whatever its version.
//
// For a saga in workers it waits until the context is done, also while the node is away.
func (s *Saga[In]) Run(ctx context.Context, c *Client, gid string, input In) (r Result, _ error) {
	err := s.begin(ctx, c, gid, input, func(run SagaRun) (err error) {
		if s.isInWorkers() {
			r, err = c.runInWorkers(ctx, run)
		} else {
			r, err = c.runSaga(ctx, run, s.markedRoute())
		}
		return err
	})
	return r, err
}

// Start is [Saga.Run], but returns the gid as soon as the node has the run.
func (s *Saga[In]) Start(ctx context.Context, c *Client, gid string, input In) (string, error) {
	started := gid
	err := s.begin(ctx, c, gid, input, func(run SagaRun) (err error) {
		started, err = c.startSaga(ctx, run, s.markedRoute())
		return err
	})
	return started, err
}

func (s *Saga[In]) begin(
	ctx context.Context, c *Client, gid string, input In, send func(SagaRun) error,
) error {
	if err := errors.Join(s.mistakes...); err != nil {
		return err
	}
	run, written, err := s.runOf(gid, input)
	if err == nil {
		err = send(run)
	}
	if gid == "" || (!hasCode(err, "other_content") && !hasCode(err, "bad_input")) {
		return err
	}
	// A repeated request has new defaults, and may reach other code. It must still find its run.
	var first wire.Transaction
	if failure := c.send(ctx, "GET", pathOf(gid), nil, &first); failure != nil {
		if problem, ok := errors.AsType[*ProblemError](failure); ok && problem.Status < 500 {
			return err
		}
		return &UnknownError{gid, "another version may have this run: " + failure.Error()}
	}
	name, version, _ := strings.Cut(first.Saga, "@")
	repeated := run
	if repeated.Version, _ = strconv.Atoi(version); hasCode(err, "other_content") {
		repeated.Input = written.AsIn(first.Input, "input")
	}
	if name != run.Name || reflect.DeepEqual(repeated, run) {
		return err
	}
	return send(repeated)
}

// runOf returns the run even with an error, since another version may have accepted its input.
func (s *Saga[In]) runOf(gid string, input In) (SagaRun, values.Written, error) {
	run := SagaRun{Name: s.config.Name, Version: s.config.Version, GID: gid, Input: &input}
	run.Labels = s.startLabels
	run.Delay = s.startDelay
	written, err := values.Write(&input, "input", s.lists())
	if err = cmp.Or(err, written.Loss); err == nil {
		run.Input, err = written.Tree, validate(&input)
	}
	if err != nil {
		const title = "The input does not fit the saga's type"
		err = &ProblemError{Status: 400, Code: "bad_input", Title: title, Detail: err.Error()}
	}
	return run, written, err
}

func validate[In any](input *In) error {
	for _, value := range []any{input, *input} {
		if validator, ok := value.(interface{ Validate() error }); ok {
			return validator.Validate()
		}
	}
	return nil
}
