package handfast

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"time"

	"handfast/internal/conn"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

// SnapshotRequest names what a [Snapshot] covers.
type SnapshotRequest struct {
	// Resources are PostgreSQL databases, and "events".
	Resources []string `api:"resources"`
	// Keep is how long reads can begin in the snapshot: a minute by default, and an hour at most.
	Keep time.Duration `api:"keep_ms"`
	// Timeout is the time in which the snapshot must be taken. The default is 5 s.
	Timeout time.Duration `api:"timeout_ms"`
}

// Snapshot is a consistent view of several resources: it has all of a transaction or none of it.
type Snapshot struct{ cut wire.Cut }

// WithSnapshot takes a snapshot, runs work, and releases the snapshot.
func (c *Client) WithSnapshot(
	ctx context.Context, request SnapshotRequest, work func(context.Context, *Snapshot) error,
) error {
	body, err := encoder{}.encode(request)
	if err != nil {
		return err
	}
	var snapshot Snapshot
	response := c.post(ctx, "/v1/cuts", body, cmp.Or(request.Timeout, defaultVotes))
	// To take a snapshot changes nothing, so its outcome is never unknown.
	if err := decodeResponse(response, "GET", &snapshot.cut); err != nil {
		return err
	}
	defer c.releaseCut(context.WithoutCancel(ctx), snapshot.cut.ID)
	return work(ctx, &snapshot)
}

func (c *Client) releaseCut(ctx context.Context, id string) {
	request := transport.Request{Method: "DELETE", Path: "/v1/cuts/" + url.PathEscape(id)}
	request.Timeout = transport.OneRound
	if response := c.transport.Do(ctx, request); !response.IsSuccess() {
		slog.Warn("handfast: a snapshot is left to expire", "id", id, "error", response.Why)
	}
}

// Position returns the position of the snapshot's last event, or 0 if it has none.
func (s *Snapshot) Position() (int64, error) {
	if position := s.cut.Resources["events"].Position; position != nil {
		return *position, nil
	}
	return 0, mistake("the snapshot lacks the event store: add \"events\" to its Resources")
}

// InSnapshot runs work in a transaction that only reads, and sees the snapshot of this resource.
func (d *Database[T]) InSnapshot(
	ctx context.Context, snapshot *Snapshot, resource string,
	work func(ctx context.Context, db T) error,
) error {
	begin := snapshot.cut.Resources[resource].Begin
	if len(begin) == 0 {
		return mistake("the snapshot lacks the database `%s`: add it to its Resources", resource)
	}
	taken, dialect, err := d.take(ctx)
	if err != nil {
		return err
	}
	defer conn.ReleaseAfter(ctx, taken, dialect, "ROLLBACK")
	if err := conn.Send(ctx, taken, dialect, begin...); err != nil {
		return mistake("the snapshot of `%s` cannot be read with this Database: %w", resource, err)
	}
	reader := &local[T]{conn: taken, dialect: dialect, guard: conn.NewGuard(taken, dialect)}
	return reader.use(ctx, work)
}
