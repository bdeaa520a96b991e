package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"

	"handfast"
)

type join struct {
	Resource, Database string
	SQL                []string
}

// action is application code whose error is ignored.
type action struct {
	ID, Do, Join, Statement, Resource, Type, URL, Saga, GID string

	Data      object
	Templates map[string][2]string
	Actions   []action
	Beside    []action
	Fail      bool
	Outside   bool
	Body      json.RawMessage
	Times     int
	Report    *bool
}

// actions runs those of one block, and is the fields that they add to a result.
type actions struct {
	client    *handfast.Client
	tx        *handfast.Tx
	isLiteral bool
	// By their resources. That of an outbox has none.
	sessions            map[string]session
	raised              []string
	statuses, responses []any
}

func newActions(client *handfast.Client, tx *handfast.Tx, isLiteral bool) *actions {
	return &actions{
		client: client, tx: tx, isLiteral: isLiteral,
		sessions: map[string]session{}, raised: []string{},
	}
}

func (a *actions) addTo(result object) object {
	if result["raised"] = a.raised; a.statuses != nil {
		result["statuses"], result["responses"] = a.statuses, a.responses
	}
	return result
}

func (a *actions) join(ctx context.Context, joins []join, swallow bool, stop func(string)) error {
	for _, one := range joins {
		db, err := databaseAt(one.Database).join(ctx, a.tx, one.Resource)
		if err != nil {
			return err
		}
		a.sessions[one.Resource] = db
		stop("joined:" + one.Resource)
		if err := db.execAll(ctx, one.SQL, swallow); err != nil {
			return err
		}
	}
	return nil
}

func (a *actions) run(ctx context.Context, all []action) {
	for _, one := range all {
		if a.runOne(ctx, one) != nil {
			a.raised = append(a.raised, one.ID)
		}
	}
}

func (a *actions) runOne(ctx context.Context, one action) error {
	db := a.sessions[one.Join]
	if one.Outside {
		ctx = handfast.OutsideTransaction(ctx)
	}
	switch one.Do {
	case "start_saga":
		_, err := a.client.StartSaga(ctx, handfast.SagaRun{Name: one.Saga, GID: one.GID})
		return err
	case "sql":
		return db.exec(ctx, one.Statement)
	case "commit":
		return db.commit(ctx)
	case "rollback":
		return db.rollback(ctx)
	case "call":
		return a.call(ctx, one)
	case "step":
		step := handfast.Branch{Name: one.ID, Resource: one.Resource}
		step.Do = handfast.Call{Route: "POST /charges", Body: object{"amount": 30}}
		step.Undo = handfast.Call{Route: "POST /refunds"}
		var output struct{ Amount int }
		if err := a.tx.Step(ctx, step, &output); err != nil || output.Amount != 30 {
			return cmp.Or(err, errOwn)
		}
		return nil
	case "deliver":
		for field, parts := range one.Templates {
			one.Data[field] = handfast.Text(parts[0]) + handfast.Template(parts[1])
		}
		data := withTemplates(one.Data, a.isLiteral)
		message := handfast.Message{Type: handfast.Text(one.Type), Data: data}
		branch := handfast.Branch{Name: one.ID, Resource: one.Resource, Message: message}
		return a.tx.Deliver(ctx, branch)
	}
	if err := db.exec(ctx, "SAVEPOINT s_"+one.ID); err != nil {
		return err
	}
	a.run(ctx, one.Actions)
	var other sync.WaitGroup
	other.Go(func() { a.run(ctx, one.Beside) })
	var err error
	if other.Wait(); one.Fail {
		err = errors.Join(errOwn, db.exec(ctx, "ROLLBACK TO SAVEPOINT s_"+one.ID))
	}
	return errors.Join(err, db.exec(ctx, "RELEASE SAVEPOINT s_"+one.ID))
}

// call hides the report below the SDK, as a proxy might. It repeats the request above the SDK,
// which keeps the ticket until a response has joined, and from then on below it.
func (a *actions) call(ctx context.Context, one action) error {
	var failure error
	left := cmp.Or(one.Times, 1)
	proxy := roundTripper(func(r *http.Request) (*http.Response, error) {
		for {
			response, err := a.send(r, one.Body, &failure)
			if left--; err != nil {
				return nil, err
			}
			if one.Report != nil && !*one.Report {
				response.Header.Del("Handfast-Joined")
			}
			if left == 0 || response.Header.Get("Handfast-Joined") == "" {
				return response, nil
			}
		}
	})
	transport, err := handfast.JoinTransport(proxy, one.URL)
	must(err)
	request, err := http.NewRequestWithContext(ctx, "POST", one.URL, nil)
	must(err)
	request.Header.Set("Content-Type", "application/json")
	for left > 0 && err == nil {
		_, err = transport.RoundTrip(request)
	}
	return cmp.Or(err, failure)
}

func (a *actions) send(r *http.Request, body []byte, failure *error) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	var status, answer any
	response, err := connections.RoundTrip(r)
	if err == nil {
		defer response.Body.Close()
		_ = json.NewDecoder(response.Body).Decode(&answer)
		if status = response.StatusCode; response.StatusCode/100 != 2 {
			*failure = errOwn
		}
	}
	a.statuses, a.responses = append(a.statuses, status), append(a.responses, answer)
	return response, err
}
