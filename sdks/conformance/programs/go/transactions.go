package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"

	"handfast"
)

// shown returns an outcome as the suite reads it.
func shown(result handfast.Result, err error, steps ...string) (object, error) {
	if paused, ok := errors.AsType[*handfast.PausedError](err); ok {
		return object{"outcome": "paused", "gid": paused.GID, "step": paused.Step}, nil
	}
	if unknown, ok := errors.AsType[*handfast.UnknownError](err); ok {
		return object{"outcome": "unknown", "gid": unknown.GID}, nil
	}
	if aborted, ok := errors.AsType[*handfast.AbortedError](err); ok {
		fields := object{"outcome": "aborted", "gid": aborted.GID, "code": aborted.Code}
		if aborted.Retryable {
			fields["retryable"] = true
		}
		return fields, nil
	}
	outputs := object{}
	for _, step := range steps {
		var output any
		if result.Output(step, &output) == nil {
			outputs[step] = output
		}
	}
	return object{"outcome": "committed", "gid": result.GID, "outputs": outputs}, err
}

// stepsOf asks the node for the names of a transaction's steps, which an application knows.
func stepsOf(gid string, err error) (names []string) {
	if err != nil {
		return nil
	}
	request, _ := http.NewRequest("GET", os.Getenv("HANDFAST_URL")+"/v1/transactions/"+gid, nil)
	request.Header.Set("Authorization", "Bearer "+os.Getenv("HANDFAST_TOKEN"))
	response, err := connections.RoundTrip(request)
	must(err)
	defer response.Body.Close()
	var view struct{ Branches []object }
	must(json.NewDecoder(response.Body).Decode(&view))
	return (&command{Branches: view.Branches}).steps()
}

func (c *command) steps() (names []string) {
	for _, branch := range c.Branches {
		if branch["kind"] == "step" {
			names = append(names, branch["name"].(string))
		}
	}
	return names
}

func (c *command) submit(ctx context.Context, hf *handfast.Client) (any, error) {
	result, err := hf.Run(ctx, handfast.Request{GID: c.GID, Input: c.Input, Branches: c.branches()})
	return shown(result, err, c.steps()...)
}

func (c *command) snapshot(ctx context.Context, hf *handfast.Client) (any, error) {
	request := handfast.Request{Isolation: "snapshot", Branches: c.branches()}
	result, err := hf.Run(ctx, request)
	results := object{}
	for _, branch := range request.Branches {
		results[branch.Name], _ = result.Rows(branch.Name)
	}
	return object{"results": results}, err
}

func (c *command) saga(ctx context.Context, hf *handfast.Client) (any, error) {
	result, err := hf.RunSaga(ctx, handfast.SagaRun{Name: c.Name, GID: c.GID, Input: c.Input})
	return shown(result, err, stepsOf(result.GID, err)...)
}

func (c *command) start(ctx context.Context, hf *handfast.Client) (any, error) {
	gid, err := hf.Start(ctx, handfast.Request{GID: c.GID, Branches: c.branches()})
	return object{"started": gid}, err
}

func (c *command) wait(ctx context.Context, hf *handfast.Client) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, ms(c.Wait))
	defer cancel()
	result, err := hf.Wait(ctx, c.GID)
	return shown(result, err, stepsOf(result.GID, err)...)
}

func (c *command) signal(ctx context.Context, hf *handfast.Client) (any, error) {
	return hf.Signal(ctx, c.GID, c.Name, c.Data)
}

func (c *command) cancel(ctx context.Context, hf *handfast.Client) (any, error) {
	return hf.CancelDelivery(ctx, c.GID, c.Branch)
}

func (c *command) cancelRun(ctx context.Context, hf *handfast.Client) (any, error) {
	return object{"cancelled": true}, hf.Cancel(ctx, c.GID, "")
}

func (c *command) session(ctx context.Context, hf *handfast.Client) (any, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done, runs := newActions(hf, nil, true), 0
	block := func(ctx context.Context, tx *handfast.Tx) error {
		done, runs = newActions(hf, tx, c.isLiteral()), runs+1
		c.stop("opened")
		err := done.join(ctx, c.Joins, c.Swallow, c.stop)
		for _, branch := range c.branches() {
			if err == nil {
				err = tx.Add(ctx, branch)
			}
		}
		if err != nil {
			return err
		}
		if done.run(ctx, c.Actions); c.Fail {
			return errOwn
		}
		if c.stop("worked"); c.Cancel {
			cancel()
		}
		return nil
	}
	request := handfast.Request{GID: c.GID, Deadline: ms(c.Deadline), Isolation: c.Isolation}
	for _, one := range c.Joins {
		if c.Declare {
			request.Sessions = append(request.Sessions, one.Resource)
		}
	}
	var result handfast.Result
	var err error
	if c.Attempts > 0 {
		result, err = hf.Retry(ctx, request, c.Attempts, block)
	} else {
		result, err = hf.Transaction(ctx, request, block)
	}
	if c.Cancel && errors.Is(err, context.Canceled) {
		return object{"cancelled": true}, nil
	}
	fields, err := shown(result, err, c.steps()...)
	fields["ran"], fields["runs"] = runs > 0, runs
	return done.addTo(fields), err
}

func (c *command) outbox(ctx context.Context, _ *handfast.Client) (any, error) {
	db := databaseAt(c.Database)
	if err := db.Install(ctx); err != nil {
		return nil, err
	}
	// The application has no code between the opening request and the local transaction.
	hf := c.client(roundTripper(func(request *http.Request) (*http.Response, error) {
		response, err := connections.RoundTrip(request)
		if err == nil && request.URL.Path == "/v1/transactions" {
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			response.Body = io.NopCloser(bytes.NewReader(body))
			c.stop("opened")
		}
		return response, err
	}))
	message := handfast.Message{Type: handfast.Text(c.Type), Data: c.Data}
	call := handfast.Call{Route: handfast.Text(c.Ask.Call)}
	request := handfast.Request{
		GID:      c.GID,
		Deadline: ms(c.Deadline),
		Ask:      handfast.Ask{Resource: c.Ask.Resource, Call: call},
		Branches: []handfast.Branch{{Name: "tell", Resource: c.Resource, Message: message}},
	}
	done := newActions(hf, nil, c.isLiteral())
	work := func(ctx context.Context, local session, tx *handfast.Tx) error {
		done.tx, done.sessions[""] = tx, local
		if err := local.execAll(ctx, c.SQL, false); err != nil {
			return err
		}
		if done.run(ctx, c.Actions); c.Fail {
			return errOwn
		}
		c.stop("worked")
		return nil
	}
	fields, err := shown(db.outbox(ctx, hf, request, work))
	return done.addTo(fields), err
}

func (c *command) lock(ctx context.Context, hf *handfast.Client) (any, error) {
	db := databaseAt(c.Database)
	if err := db.Install(ctx); err != nil {
		return nil, err
	}
	lock, result := handfast.Lock{Name: c.Name, TTL: ms(c.TTL), Wait: ms(c.Wait)}, object{}
	take := hf.WithLock
	if c.Wait == 0 {
		take = hf.TryLock
	}
	var failure error
	err := take(ctx, lock, func(held context.Context, fence handfast.Fence) error {
		if c.stop("held"); c.UntilLost {
			<-held.Done()
		}
		failure = db.fenced(ctx, fence, c.SQL)
		result["token"], result["wrote"] = fence.Token, failure == nil
		return nil
	})
	if result["lost"] = err != nil; errors.Is(err, handfast.ErrLeaseLost) {
		err = nil
	}
	if errors.Is(failure, handfast.ErrFencedOff) {
		failure = nil
	}
	return result, cmp.Or(err, failure)
}
