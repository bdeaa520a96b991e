package main

import (
	"context"
	"errors"

	"handfast"
)

// outboxRequest has the fields of all requests for the outbox table; each has only its own.
type outboxRequest struct {
	Do, GID, Name, Reason, Resource, Type string

	Input order
	Data  any
}

func (c *command) codeWithCommit(ctx context.Context, hf *handfast.Client) (any, error) {
	saga := c.declare(c.Sagas[0])
	var run handfast.RunHandle
	err := databaseAt(c.Database).inTransaction(ctx, func(tx any) (err error) {
		outbox := hf.WithCommit(tx)
		for _, request := range c.Requests {
			switch request.Do {
			case "start":
				run, err = saga.StartWith(ctx, outbox, request.GID, request.Input)
			case "signal":
				err = outbox.Signal(ctx, request.GID, request.Name, request.Data)
			case "cancel":
				err = outbox.Cancel(ctx, request.GID, request.Reason)
			default:
				err = outbox.Deliver(ctx, request.delivery())
			}
			if err != nil {
				return err
			}
		}
		if c.Fail {
			return errOwn
		}
		return nil
	})
	if err != nil && !errors.Is(err, errOwn) {
		return nil, err
	}
	if c.Wait == 0 {
		return object{"done": true}, nil
	}
	c.stop("ended")
	ctx, cancel := context.WithTimeout(ctx, ms(c.Wait))
	defer cancel()
	result, err := run.Wait(ctx)
	return shown(result, err, stepsOf(run.GID, err)...)
}

func (r outboxRequest) delivery() handfast.OutboxDelivery {
	message := handfast.Message{Type: handfast.Text(r.Type), Data: r.Data}
	return handfast.OutboxDelivery{Resource: r.Resource, GID: r.GID, Message: message}
}
