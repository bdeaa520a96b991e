package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

var functionPath = regexp.MustCompile(`/([^/]+)/(\d+)/([^/]+)$`)

// Sagas are those that a process serves. It is the handler for the path [SagaPrefix] + "/".
type Sagas struct {
	http.Handler
	sagaSet
	// It holds nil until Register is called.
	registration *atomic.Pointer[setup]
}

// sagaSet has the sagas of a route or of a worker.
type sagaSet struct {
	// In the order of their versions.
	all    []*declaration
	logger func() *slog.Logger
}

// Sagas checks the declarations of all sagas of this process. Nothing can be added to them later.
func (s *Service) Sagas(sagas ...AnySaga) (*Sagas, error) {
	served := &Sagas{sagaSet: sagaSet{logger: s.logger}, registration: new(atomic.Pointer[setup])}
	if err := served.seal(sagas); err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(served.all, (*declaration).isInWorkers); at >= 0 {
		return nil, mistake("saga %s has no Resource, so it runs in workers: give it to "+
			"Client.Worker, or give it the Resource of this service", served.all[at].label())
	}
	served.Handler = s.accept(served.answer)
	return served, nil
}

// seal checks the declarations, and takes them into the set.
func (s *sagaSet) seal(sagas []AnySaga) error {
	for _, saga := range sagas {
		d := saga.declared()
		if _, err := d.definition(); err != nil {
			return err
		}
		if s.find(d.label()) != nil {
			return mistake("saga %s is declared twice: give one another version", d.label())
		}
		d.isSealed.Store(true)
		d.warnOfNullTests(s.logger())
		s.all = append(s.all, d)
	}
	slices.SortStableFunc(s.all, func(a, b *declaration) int {
		return cmp.Compare(a.config.Version, b.config.Version)
	})
	return nil
}

// function returns the function that has this kind of call, "do" or "undo".
func (s *sagaSet) function(label, step, kind string) (served function, ok bool) {
	if saga := s.find(label); saga != nil {
		served, ok = saga.functions[step]
	}
	return served, ok && (kind == "do" || served.hasUndo)
}

func (s *sagaSet) find(label string) *declaration {
	for _, d := range s.all {
		if d.label() == label {
			return d
		}
	}
	return nil
}

func (s *Sagas) answer(call *ServiceCall) (settled, error) {
	parts := functionPath.FindStringSubmatch(call.Request.URL.Path)
	if parts == nil || (call.Kind != "do" && call.Kind != "undo") {
		return settled{}, badCall("it is no do or undo at PREFIX/SAGA/VERSION/STEP")
	}
	label, step := parts[1]+"@"+parts[2], parts[3]
	if served, ok := s.function(label, step, call.Kind); ok {
		call.function = served.given(call.Kind)
		call.functionKey = call.keyOnRoute()
		return served.answerOnRoute(call)
	}
	detail := fmt.Sprintf("it does not have the %s of `%s` in %s", call.Kind, step, label)
	rejected := reject(425, "missing_handler", "This instance lacks the function.", detail)
	rejected.Cure, rejected.Retryable = "Finish the deployment, or serve that version again.", true
	return settled{}, rejected
}

// UnservedRuns are open runs whose functions this process lacks.
type UnservedRuns struct {
	Saga    string `json:"saga"`
	Version int    `json:"version"`
	// Steps are all function branches of that version.
	Steps []string `json:"steps"`
	// GIDs has up to five of the runs.
	GIDs []string `json:"gids"`
}

func (u UnservedRuns) String() string {
	return fmt.Sprintf("this process lacks `%s@%d` (%s), which has open runs such as %s",
		u.Saga, u.Version, strings.Join(u.Steps, ", "), strings.Join(u.GIDs, ", "))
}

// MissingHandlersError says that open runs need an earlier version, or another saga.
type MissingHandlersError struct{ Missing []UnservedRuns }

func (e *MissingHandlersError) Error() string {
	return fmt.Sprintf("handfast: serve these versions until their runs have ended: %v", e.Missing)
}

// Register is the call for start-up. It checks the sagas against the node, and then stores those
// that are missing or have another [StepLimit], which needs the role `operate`. It logs and returns
// the open runs of later versions, which other instances must serve. It also logs what lint finds
// in a saga it stores.
//
// Nothing is stored after a [*MissingHandlersError], or after a [*ProblemError] with the code
// saga_version_taken, for a stored version with another definition, or unknown_resource.
//
// Unless the client's [Config] has StartOnlyWithNode, it returns nil while the node is down, and
// goes on in the background. It then logs a refusal as an error, and
// [Sagas.AwaitRegistration] returns it. The context limits only the call itself.
func (s *Sagas) Register(ctx context.Context, c *Client) ([]UnservedRuns, error) {
	var newer []UnservedRuns
	register := func(ctx context.Context) (err error) {
		newer, err = s.register(ctx, c)
		return err
	}
	registration, err := c.setUp(ctx, s.logger(), "the registration of sagas", register)
	s.registration.Store(registration)
	if registration.isInBackground {
		return nil, nil
	}
	return newer, err
}

// AwaitRegistration returns the result of the last [Sagas.Register], once that has ended, also in
// the background. End the process after an error, as you would after one of Register.
func (s *Sagas) AwaitRegistration(ctx context.Context) error {
	registration := s.registration.Load()
	if registration == nil {
		return mistake("the sagas are not being registered: call Register first")
	}
	return registration.await(ctx)
}

func (s *Sagas) register(ctx context.Context, c *Client) (newer []UnservedRuns, _ error) {
	var missing []UnservedRuns
	changes, err := s.compare(ctx, c, func(name string, version int) error {
		runs, err := s.unserved(ctx, c, name, version)
		if len(runs.Steps) > 0 && s.isNewer(runs) {
			newer = append(newer, runs)
		} else if len(runs.Steps) > 0 {
			missing = append(missing, runs)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if missing != nil {
		return nil, &MissingHandlersError{missing}
	}
	if err := s.checkResources(ctx, c, changes.fresh); err != nil {
		return nil, err
	}
	for _, runs := range newer {
		s.logger().Warn("handfast: another instance must serve a saga", "runs", runs)
	}
	if err := s.store(ctx, c, changes); err != nil {
		return nil, err
	}
	return newer, nil
}

// checkResources finds a resource that the node lacks, with which it would still store a saga.
// For a stored saga it only warns, because a token may run sagas whose resources it cannot see.
func (s *Sagas) checkResources(ctx context.Context, c *Client, fresh []*declaration) error {
	var known []wire.Resource
	if err := c.send(ctx, "GET", "/v1/resources", nil, &known); err != nil {
		return err
	}
	for _, d := range s.all {
		isOwn := func(resource wire.Resource) bool { return resource.Name == d.resource() }
		if len(d.functions) == 0 || slices.ContainsFunc(known, isOwn) {
			continue
		}
		const format = "saga %s has the Resource `%s`, which the node lacks or does not show"
		detail := fmt.Sprintf(format, d.label(), d.resource())
		if slices.Contains(fresh, d) {
			return &ProblemError{
				Status: 422, Code: "unknown_resource", Title: "The saga names an unknown resource",
				Detail: detail, Cure: "Configure the resource at the node, or correct the name.",
			}
		} else if len(known) > 0 {
			s.logger().Warn("handfast: " + detail)
		}
	}
	return nil
}

// sagaChanges are the sagas to store.
type sagaChanges struct {
	// The node lacks these versions, or will replace them.
	fresh []*declaration
	// These differ from their stored versions only in the limits of steps.
	withOtherLimits []*declaration
}

// compare checks the versions that the node has stored, and returns the sagas to store.
// It calls onOther for each stored version that is not in the set.
func (s *sagaSet) compare(
	ctx context.Context, c *Client, onOther func(name string, version int) error,
) (changes sagaChanges, _ error) {
	var stored []wire.SagaLine
	if err := c.send(ctx, "GET", "/v1/sagas", nil, &stored); err != nil {
		return changes, err
	}
	changes.fresh = slices.Clone(s.all)
	for _, line := range stored {
		for _, version := range line.Versions {
			if own := s.find(fmt.Sprintf("%s@%d", line.Name, version)); own != nil {
				// Only the node knows which spellings mean the same.
				var compared comparedSaga
				err := own.send(ctx, c, "POST", ":compare", &compared)
				if hasCode(err, "saga_version_taken") && c.isForDevelopment(ctx) {
					continue
				} else if err != nil {
					return changes, explainVersionTaken(err)
				}
				isOwn := func(d *declaration) bool { return d == own }
				changes.fresh = slices.DeleteFunc(changes.fresh, isOwn)
				if !own.hasLimitsOf(compared) {
					changes.withOtherLimits = append(changes.withOtherLimits, own)
				}
			} else if err := onOther(line.Name, version); err != nil {
				return changes, err
			}
		}
	}
	for _, d := range changes.fresh {
		if err := d.checkExplicitForms(); err != nil {
			return changes, err
		}
	}
	return changes, nil
}

// explainVersionTaken adds the cure for an old version that has changed only through what it shares
// with a new one. Raising its number would leave its open runs without functions.
func explainVersionTaken(err error) error {
	const cure = "If this is an old version that must stay as it was, give it its own unchanged " +
		"copy of the input type, and let it start the same versions of other sagas as before: " +
		"only a new version gets the new type, or starts the new child."
	problem, ok := errors.AsType[*ProblemError](err)
	if ok && problem.Code == "saga_version_taken" {
		problem.Cure = withCure(problem.Cure, cure)
	}
	return err
}

// isForDevelopment reports whether the node says that it replaces a changed version.
func (c *Client) isForDevelopment(ctx context.Context) bool {
	var login wire.Identity
	return c.send(ctx, "GET", "/v1/login", nil, &login) == nil && login.Dev
}

func (s *sagaSet) store(ctx context.Context, c *Client, changes sagaChanges) error {
	for _, d := range changes.fresh {
		var stored wire.Saga
		if err := d.send(ctx, c, "PUT", "", &stored); err != nil {
			return err
		}
		d.logFindings(s.logger(), stored.Findings)
	}
	for _, d := range changes.withOtherLimits {
		if err := s.storeLimits(ctx, c, d); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sagas) isNewer(runs UnservedRuns) (isNewer bool) {
	for _, d := range s.all {
		if d.config.Name == runs.Saga {
			isNewer = runs.Version > d.config.Version
		}
	}
	return isNewer
}

// unserved has no steps unless the version has open runs, and functions where this process has.
func (s *sagaSet) unserved(
	ctx context.Context, c *Client, name string, version int,
) (UnservedRuns, error) {
	runs := UnservedRuns{Saga: name, Version: version}
	label := fmt.Sprintf("%s@%d", name, version)
	query := url.Values{"saga": {label}, "state": {"open"}, "limit": {"5"}}
	for runs.GIDs == nil {
		var page wire.TransactionPage
		if err := c.send(ctx, "GET", "/v1/transactions?"+query.Encode(), nil, &page); err != nil {
			return runs, err
		}
		for _, line := range page.Transactions {
			runs.GIDs = append(runs.GIDs, line.GID)
		}
		if runs.GIDs == nil && len(page.Unchecked) > 0 {
			const warning = "handfast: a saga may have open runs that were not seen"
			s.logger().Warn(warning, "saga", label, "unchecked", page.Unchecked)
		}
		if query.Set("after", page.Next); runs.GIDs == nil && page.Next == "" {
			return runs, nil
		}
	}
	definition, err := readSaga(ctx, c, name, version)
	branches, _ := definition[wire.FieldSagaDefinitionBranches].([]any)
	for _, one := range branches {
		branch, _ := one.(object)
		step, _ := branch[wire.FieldBranchName].(string)
		do, _ := branch[wire.FieldBranchDo].(object)
		if branch[wire.FieldBranchKind] == string(Wait) {
			do, _ = branch[wire.FieldBranchUndo].(object)
		}
		if slices.ContainsFunc(s.all, func(d *declaration) bool {
			route := d.routeOf(name, version, step)
			return branch[wire.FieldBranchResource] == d.resource() &&
				do[wire.FieldCallObjectCall] == route
		}) {
			runs.Steps = append(runs.Steps, step)
		}
	}
	return runs, err
}

func readSaga(ctx context.Context, c *Client, name string, version int) (object, error) {
	var saga wire.Saga
	path := fmt.Sprintf("/v1/sagas/%s?version=%d", url.PathEscape(name), version)
	err := c.send(ctx, "GET", path, nil, &saga)
	return saga.Definition, err
}

// send sends the definition to the saga's path, with a suffix.
func (d *declaration) send(ctx context.Context, c *Client, method, suffix string, into any) error {
	definition, err := d.definition()
	if err != nil {
		return err
	}
	request := transport.Request{Method: method, Path: "/v1/sagas/" + d.config.Name + suffix}
	request.Body = definition
	// The SDK takes each key from its call, so it can also serve a version that has no edition.
	request.Header = http.Header{"Handfast-Keys": {"node"}}
	if method == "PUT" {
		maps.Copy(request.Header, d.markedRoute())
	}
	return decodeResponse(c.transport.Do(ctx, request), method, into)
}
