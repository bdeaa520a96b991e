package main

import (
	"context"
	"encoding/json"
	"sync"

	"handfast"
)

func (c *command) append(ctx context.Context, hf *handfast.Client) (any, error) {
	for at := range c.Events {
		c.Events[at].Stream = c.Stream
	}
	_, err := hf.Append(ctx, handfast.Append{Events: c.Events})
	return object{"appended": true}, err
}

func (c *command) follow(ctx context.Context, hf *handfast.Client) (any, error) {
	var data []json.RawMessage
	for event, err := range hf.FollowEvents(ctx, handfast.EventFilter{Stream: c.Stream}, 0) {
		if err != nil {
			return nil, err
		}
		data = append(data, event.Data)
		if c.stop("event"); len(data) == c.Count {
			break
		}
	}
	return object{"data": data}, nil
}

func (c *command) consume(ctx context.Context, hf *handfast.Client) (any, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	var data []json.RawMessage
	tried, handled := map[int64]bool{}, map[int64]bool{}
	handle := func(_ context.Context, event handfast.Event) error {
		mu.Lock()
		defer mu.Unlock()
		if c.FailOnce && !tried[event.Position] {
			tried[event.Position] = true
			return errOwn
		}
		if !handled[event.Position] {
			handled[event.Position] = true
			data = append(data, event.Data)
		}
		if len(data) >= c.Count {
			stop()
		}
		return nil
	}
	err := hf.Group(c.Group).Run(ctx, handfast.ConsumerConfig{}, handle)
	return object{"data": data}, err
}

// projected is the data of the events that `project` applies.
type projected struct {
	N   int
	SQL string
}

func (c *command) project(ctx context.Context, hf *handfast.Client) (any, error) {
	config := handfast.ReadModelConfig{Name: c.Name, Filter: handfast.EventFilter{Stream: c.Stream}}
	apply := func(ctx context.Context, db session, event handfast.Event) error {
		var data projected
		must(event.Decode(&data))
		err := db.exec(ctx, data.SQL)
		c.stop("applied")
		return err
	}
	for event, err := range hf.FollowEvents(ctx, config.Filter, 0) {
		if err != nil {
			return nil, err
		}
		var data projected
		if must(event.Decode(&data)); data.N == c.Until {
			break
		}
	}
	return object{"done": true}, databaseAt(c.Database).catchUp(ctx, hf, config, apply)
}

func (c *command) cut(ctx context.Context, hf *handfast.Client) (any, error) {
	request := handfast.SnapshotRequest{Resources: []string{"events"}}
	for _, joined := range c.Joins {
		request.Resources = append(request.Resources, joined.Resource)
	}
	var values []int64
	var position int64
	read := func(ctx context.Context, snapshot *handfast.Snapshot) (err error) {
		c.stop("taken")
		for _, joined := range c.Joins {
			found, err := databaseAt(joined.Database).readSnapshot(ctx, snapshot, joined)
			if err != nil {
				return err
			}
			values = append(values, found...)
		}
		if c.Fail {
			return errOwn
		}
		position, err = snapshot.Position()
		return err
	}
	err := hf.WithSnapshot(ctx, request, read)
	return object{"values": values, "position": position}, err
}

type applyEvent func(context.Context, session, handfast.Event) error

func (d typedDatabase[T]) catchUp(
	ctx context.Context, hf *handfast.Client, config handfast.ReadModelConfig, apply applyEvent,
) error {
	model, err := d.ReadModel(hf, config, func(ctx context.Context, db T, e handfast.Event) error {
		return apply(ctx, d.sessionOf(db), e)
	})
	if err == nil {
		_, err = model.CatchUp(ctx)
	}
	return err
}

func (d typedDatabase[T]) readSnapshot(
	ctx context.Context, snapshot *handfast.Snapshot, joined join,
) ([]int64, error) {
	values := make([]int64, len(joined.SQL))
	read := func(ctx context.Context, db T) error {
		for at, query := range joined.SQL {
			if err := d.sessionOf(db).scan(ctx, query, &values[at]); err != nil {
				return err
			}
		}
		return nil
	}
	return values, d.InSnapshot(ctx, snapshot, joined.Resource, read)
}
