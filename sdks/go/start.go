package handfast

import (
	"context"
	"errors"
	"fmt"

	"handfast/internal/wire"
)

// startBody stays typed until it is encoded, because only the encoder knows whether it is in a
// definition, and can report a mistake.
type startBody SagaRun

// StartBranch returns a delivery that starts a stored saga after the commit. The run needs a GID,
// and takes no Ack. Its Input can have a [Template] in place of any string.
//
// In a [Saga], the GID is a template too, such as "ship-{{gid}}". Elsewhere it is text.
func StartBranch(name string, run SagaRun) Branch {
	call := Call{Route: "START /" + Text(run.Name), Body: startBody(run)}
	return Branch{Name: name, Kind: Deliver, Resource: "sagas", Do: call, Delay: run.Delay}
}

func (e encoder) start(run startBody) (any, error) {
	if run.GID == "" {
		return nil, errors.New("a start needs a GID, such as booking-7, which makes it happen once")
	}
	if run.Ack != "" {
		return nil, errors.New("nothing waits for the started run: remove Ack")
	}
	body := object{wire.FieldRunSagaGID: run.GID}
	if e.isDefinition {
		body[wire.FieldRunSagaGID] = Template(run.GID)
	}
	if run.Input != nil {
		body[wire.FieldRunSagaInput] = run.Input
	}
	if run.Version != 0 {
		body[wire.FieldRunSagaVersion] = run.Version
	}
	if !run.Labels.isEmpty() {
		body[wire.FieldRunSagaLabels] = run.Labels
	}
	return exactTree(body, true)
}

// StartSaga starts a run if and only if the transaction commits. It adds a [StartBranch] with the
// name start-1, start-2 and so on. The run appears shortly after the commit.
func (tx *Tx) StartSaga(ctx context.Context, run SagaRun) error {
	return tx.Add(ctx, tx.nextStart(run))
}

func (tx *Tx) nextStart(run SagaRun) Branch {
	return StartBranch(fmt.Sprintf("start-%d", tx.starts.Add(1)), run)
}

// StartIn is [Tx.StartSaga] with the version that the saga has here.
func (s *Saga[In]) StartIn(ctx context.Context, tx *Tx, gid string, input In) error {
	return tx.track(func() error {
		if err := errors.Join(s.mistakes...); err != nil {
			return err
		}
		run, _, err := s.runOf(gid, input)
		if err != nil {
			return err
		}
		branch := tx.nextStart(run)
		if !s.isInWorkers() {
			branch.Do.Headers = map[string]Template{headerMarkedRoute: Text(s.config.Prefix)}
		}
		_, err = tx.add(ctx, branch)
		return err
	})
}
