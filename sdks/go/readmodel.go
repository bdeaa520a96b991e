package handfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// How often a read model reports its progress, and how long it waits for events.
const progressEvery = time.Second

var (
	// ErrReadModelMismatch says that a read model's stored position belongs to other tables or to
	// another event store. Retrying does not help: the error says what does.
	ErrReadModelMismatch = errors.New("handfast: the read model does not fit its stored state")
	// ErrReadModelReplaced says that a later version of the read model has taken over.
	ErrReadModelReplaced = errors.New("handfast: the read model is replaced")
)

// ReadModelConfig describes one version of a [ReadModel].
type ReadModelConfig struct {
	// Name has up to 48 of a-z, 0-9 and _, and begins with a letter. So has each of the Tables.
	Name   string
	Filter EventFilter
	// Version, Tables and Create are for a read model that can be rebuilt. The statements in Create
	// make each of the Tables with the version in its name, such as paid__v2 for "paid". When this
	// version has caught up, readers see it in the view paid, and earlier versions are dropped.
	Version int
	Tables  []string
	Create  []string
	// Logger gets the errors after which [ReadModel.Run] retries. The default is [slog.Default].
	Logger *slog.Logger
}

// ReadModel computes tables from events. It stores its position in the same transaction as the
// rows, so each event is applied exactly once, however many processes run it.
type ReadModel[T any] struct {
	database *Database[T]
	client   *Client
	config   ReadModelConfig
	apply    func(ctx context.Context, db T, event Event) error
}

// ReadModel checks the settings. The function apply gets each event in the store's order, in a
// local transaction that it must not end.
func (d *Database[T]) ReadModel(
	client *Client, config ReadModelConfig,
	apply func(ctx context.Context, db T, event Event) error,
) (*ReadModel[T], error) {
	config.Version = cmp.Or(config.Version, 1)
	for _, name := range append([]string{config.Name}, config.Tables...) {
		if !projectionName.MatchString(name) {
			return nil, mistake("`%s` is no Name or table of a read model: use up to 48 of a-z, "+
				"0-9 and _, and begin with a letter", name)
		}
	}
	hasTables := len(config.Tables) > 0
	switch {
	case hasTables != (len(config.Create) > 0):
		return nil, mistake("a read model needs both Tables and Create, or neither")
	case config.Version < 1 || (config.Version > 1 && !hasTables):
		return nil, mistake("the Version of a read model counts from 1, and needs Tables")
	}
	if err := config.Filter.check(); err != nil {
		return nil, err
	}
	return &ReadModel[T]{database: d, client: client, config: config, apply: apply}, nil
}

// CatchUp applies the events that exist now, and returns the position that it has reached.
// It stops at the first error, and the next call goes on from there.
func (m *ReadModel[T]) CatchUp(ctx context.Context) (position int64, err error) {
	p := &projector[T]{ReadModel: m, limit: pageEventsMax}
	err = p.open(ctx)
	for last := p.last; err == nil && (p.row.position < last || p.row.state != versionLive); {
		err = p.advance(ctx, 0)
	}
	if err == nil {
		p.report(ctx, nil)
	}
	return p.row.position, err
}

// Run applies events as they are appended. After an error or a panic it retries, and skips no
// event. It returns nil when the context is done, or a later version has taken over. It returns an
// error if the node refuses its requests, or for [ErrReadModelMismatch].
func (m *ReadModel[T]) Run(ctx context.Context) error {
	logger := cmp.Or(m.config.Logger, slog.Default()).With("name", m.config.Name)
	p := &projector[T]{ReadModel: m, limit: pageEventsMax}
	firstPause := transport.Backoff{Next: 20 * time.Millisecond}
	backoff := firstPause
	wasUnreachable := false
	for isOpen := false; ; {
		var err error
		if isOpen {
			if err = p.advance(ctx, progressEvery); err == nil {
				backoff = firstPause
			}
		} else {
			err = p.open(ctx)
		}
		isOpen = err == nil
		isSameOutage := wasUnreachable && errors.Is(err, ErrUnreachable)
		wasUnreachable = errors.Is(err, ErrUnreachable)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, ErrReadModelReplaced):
			logger.Info("handfast: a later version of the read model has taken over")
			return nil
		case errors.Is(err, ErrReadModelMismatch) || isNodeRefusal(err):
			p.report(ctx, err)
			return err
		case isSameOutage:
			p.report(ctx, err)
			backoff.Wait(ctx)
		case err != nil:
			logger.Error("handfast: a read model has failed, and retries", withFailure(nil, err)...)
			p.report(ctx, err)
			backoff.Wait(ctx)
		}
	}
}

// isNodeRefusal is for the read model's own requests: the errors of apply arrive wrapped.
func isNodeRefusal(err error) bool {
	problem, ok := err.(*ProblemError)
	return ok && problem.Status < 500 && !isOutage(err)
}

// projector is one call of Run or CatchUp.
type projector[T any] struct {
	*ReadModel[T]
	row versionRow
	// The store's last position, when it was last asked for.
	last int64
	// The most events in the next transaction.
	limit    int
	reported time.Time
}

func (p *projector[T]) open(ctx context.Context) error {
	row, err := p.openVersion(ctx)
	if err != nil {
		return err
	}
	p.row = row
	if p.last, err = p.client.LastPosition(ctx); err != nil {
		return err
	}
	// To wait until the store has come so far would skip its first events.
	if p.row.position > p.last {
		const format = "it is at position %d, but the event store ends at %d"
		return p.needsRebuild(fmt.Sprintf(format, p.row.position, p.last))
	}
	return nil
}

func (p *projector[T]) needsRebuild(cause string) error {
	cure := "Raise its Version to rebuild it."
	if len(p.config.Tables) == 0 {
		cure = "Empty its tables and delete its row in `handfast_projection` to rebuild it."
	}
	return fmt.Errorf("%w: `%s`: %s", ErrReadModelMismatch, p.config.Name, withCure(cause, cure))
}

func (p *projector[T]) advance(ctx context.Context, wait time.Duration) (err error) {
	switch {
	case p.row.state == versionSwapping:
		if err = p.swapViews(ctx); err == nil {
			p.row.state = versionLive
		}
	case p.row.state == versionLive:
		err = p.applyNextPage(ctx, wait)
	case p.row.position < p.last:
		err = p.applyNextPage(ctx, 0)
	default:
		p.last, err = p.client.LastPosition(ctx)
		if err == nil && p.last <= p.row.position+pageEventsMax {
			err = p.takeOver(ctx)
		}
	}
	if err == nil && time.Since(p.reported) >= progressEvery {
		p.report(ctx, nil)
	}
	return err
}

// applyNextPage does nothing if another process has applied the page.
func (p *projector[T]) applyNextPage(ctx context.Context, wait time.Duration) error {
	after, limit := p.row.position, p.limit
	page, err := p.read(ctx, after, limit, wait)
	if err != nil || page.next <= after {
		return err
	}
	// If this fails, single events follow, so that all before the bad one are applied.
	p.limit = 1
	err = p.update(ctx, func(l *local[T], row *versionRow) error {
		if row.position != after {
			return nil
		}
		row.position = page.next
		return l.use(ctx, func(ctx context.Context, db T) error {
			return p.applyAll(ctx, db, page.events)
		})
	})
	if err == nil {
		p.limit = min(2*limit, pageEventsMax)
	}
	return err
}

// takeOver ends the earlier versions, and gets as far as they are, so that readers never go back.
func (p *projector[T]) takeOver(ctx context.Context) error {
	return p.update(ctx, func(l *local[T], row *versionRow) error {
		if row.state != versionBuilding {
			return nil
		}
		until, err := p.tableOn(l.conn, l.dialect).replaceEarlier(ctx)
		if err != nil {
			return err
		}
		row.state = versionSwapping
		return l.use(ctx, func(ctx context.Context, db T) error {
			for row.position < until {
				page, err := p.read(ctx, row.position, pageEventsMax, 0)
				// The earlier version may be from before the event store was restored.
				if err != nil || page.next <= row.position {
					return err
				}
				if err := p.applyAll(ctx, db, page.events); err != nil {
					return err
				}
				row.position = page.next
			}
			return nil
		})
	})
}

// update runs change in a transaction that has locked the version's row, and writes that row.
func (p *projector[T]) update(
	ctx context.Context, change func(*local[T], *versionRow) error,
) error {
	var row versionRow
	err := p.database.inLocal(ctx, func(l *local[T]) (err error) {
		table := p.tableOn(l.conn, l.dialect)
		if err := table.readCommitted(ctx); err != nil {
			return err
		}
		if row, err = table.lock(ctx); err != nil {
			return err
		}
		if err := change(l, &row); err != nil {
			return err
		}
		return table.write(ctx, row)
	})
	if err == nil {
		p.row = row
	}
	return err
}

func (p *projector[T]) read(
	ctx context.Context, after int64, limit int, wait time.Duration,
) (eventPage, error) {
	page, err := p.client.readPage(ctx, p.config.Filter, after, limit, wait)
	if problem, ok := err.(*ProblemError); ok && problem.Code == "no_such_position" {
		return page, p.needsRebuild(problem.Detail)
	}
	return page, err
}

func (p *projector[T]) applyAll(ctx context.Context, db T, events []Event) (err error) {
	defer recoverInto(&err)
	for _, event := range events {
		if err := p.apply(ctx, db, event); err != nil {
			return mistake("the event at position %d was not applied: %w", event.Position, err)
		}
	}
	return nil
}

// report is for `handfast projection ls`, so its own failure does not matter.
func (p *projector[T]) report(ctx context.Context, failure error) {
	progress := wire.ProjectionProgress{Version: p.config.Version, Position: p.row.position}
	progress.Live = p.row.state == versionLive
	if failure != nil {
		progress.Error = cut(failure.Error(), messageBytesMax)
	}
	p.reported = time.Now()
	request := transport.Request{Method: "PUT", Path: "/v1/projections/" + p.config.Name}
	request.Body, request.Timeout = progress, transport.OneRound
	p.client.transport.Do(ctx, request)
}
